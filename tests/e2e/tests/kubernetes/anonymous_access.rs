//! Clients without a certificate: they may read the health checks, and nothing else.

use tests_e2e::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_client_reads_only_health_checks() {
    let cluster = Cluster::up(1, 0).expect("a cluster");
    let anonymous =
        tests_e2e::Client::connect(cluster.api(0), &tests_e2e::client::Credentials::insecure())
            .await
            .expect("TLS");
    for (path, status) in [
        ("/readyz", 200),
        ("/livez", 200),
        ("/healthz", 200),
        ("/api/v1/namespaces", 401),
        ("/trireme/standing", 401),
    ] {
        assert_eq!(anonymous.get(path).await.expect("an answer").status.as_u16(), status, "{path}");
    }
}
