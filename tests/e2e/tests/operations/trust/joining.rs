//! Who gets the cluster's keys: its own certificates, and a token once.

use std::fs;

use anyhow::{Context, Result};
use api_client::v1;
use api_client::v1::cluster_client::ClusterClient;
use api_client::v1::maintenance_client::MaintenanceClient;
use rcgen::{CertificateParams, KeyPair};
use serde_json::{Value, json};
use tests_e2e::client::Credentials;
use tests_e2e::{Client, Cluster};
use tonic::{Code, Request};

use super::{channel, code, eventually, members, token, trireme};

/// The request of a machine with this key. Nothing listens at its addresses.
fn join_request(name: &str, token: &str, key: &KeyPair) -> Result<v1::JoinRequest> {
    let csr = CertificateParams::default().serialize_request(key)?.pem()?;
    Ok(v1::JoinRequest {
        token: token.to_owned(),
        name: name.to_owned(),
        peer_address: "127.0.0.1:0".to_owned(),
        api_address: "127.0.0.1:0".to_owned(),
        api_csr_pem: csr.clone(),
        peer_csr_pem: csr,
        ..v1::JoinRequest::default()
    })
}

fn with_headers<T>(message: T, headers: &[(&'static str, String)]) -> Request<T> {
    let mut request = Request::new(message);
    for (name, value) in headers {
        request.metadata_mut().append(*name, value.parse().expect("a header"));
    }
    request
}

type Headers = Vec<(&'static str, String)>;

/// The client certificate and the headers of each way to be jane of a group, other than by the
/// cluster's CA.
fn ways(group: &str) -> [(Option<String>, Headers); 4] {
    let named = |user, groups| vec![(user, "jane".to_owned()), (groups, group.to_owned())];
    [
        (None, vec![("authorization", format!("Bearer {group}"))]),
        (Some(format!("{group}/jane")), Vec::new()),
        (Some("proxy/admin".to_owned()), named("x-remote-user", "x-remote-group")),
        (Some("admin".to_owned()), named("impersonate-user", "impersonate-group")),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_name_gives_no_keys_and_attempts_are_audited() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let at = |name: &str| cluster.dir().join(name);
    trireme(&cluster, "certs issue --authority=m1/people --admin=unused")?;
    trireme(&cluster, "certs issue --authority=m1/proxies --admin=proxy")?;
    for group in ["trireme:masters", "system:masters"] {
        trireme(
            &cluster,
            &format!(
                "certs client --authority=m1/people --user=jane --group={group} --out={group}"
            ),
        )?;
    }
    fs::write(
        at("m1/tokens"),
        "trireme:masters,jane,1,trireme:masters\nsystem:masters,jane,1,system:masters\n",
    )?;
    let rule = "{level: Metadata, verbs: [post], nonResourceURLs: ['/trireme.v1.*']}";
    let policy = format!(
        "{{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: [{rule}]}}"
    );
    fs::write(at("m1/policy"), policy)?;
    cluster.local(&["stop", "m1"])?;
    let flags = "up -- --token-auth-file={dir}/tokens --audit-policy-file={dir}/policy --audit-log-path={dir}/audit \
        --client-ca-file={dir}/people/ca.crt --requestheader-client-ca-file={dir}/proxies/ca.crt \
        --requestheader-username-headers=X-Remote-User --requestheader-group-headers=X-Remote-Group";
    cluster.local(&flags.split(' ').collect::<Vec<_>>())?;

    let (key, mut expected) = (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, Vec::new());
    let mut expect = |method: &str, user: &str, code: u16| {
        expected.push(json!([format!("/trireme.v1.{method}"), user, code]))
    };
    for (stem, headers) in ways("trireme:masters") {
        let mut client =
            ClusterClient::new(channel(&cluster, cluster.api(0), stem.as_deref()).await?);
        let refusal =
            client.join(with_headers(join_request("jane", "", &key)?, &headers)).await.err();
        assert_eq!(refusal.map(|status| status.code()), Some(Code::Unauthenticated), "{stem:?}");
        expect("Cluster/Join", "jane", 401);
    }
    let bearer = Client::connect(cluster.api(0), &Credentials::insecure())
        .await?
        .with_bearer("trireme:masters");
    for path in ["/metrics", "/api/v1/nodes/n1/proxy/pods"] {
        assert_eq!(bearer.get(path).await?.status, 403, "{path}");
        assert_eq!(code(&cluster, 0, "trireme:masters/jane", path).await?, 403, "{path}");
    }
    assert_eq!(code(&cluster, 0, "m1/tls/peer", "/metrics").await?, 200);

    // The last way has the administrator's own certificate.
    for (stem, headers) in &ways("system:masters")[..3] {
        let channel = channel(&cluster, cluster.api(0), stem.as_deref()).await?;
        let mut maintenance = MaintenanceClient::new(channel.clone());
        let backup = |passphrase: &str| v1::BackupRequest {
            passphrase: passphrase.to_owned().into(),
            ..Default::default()
        };
        let made = ClusterClient::new(channel)
            .create_token(with_headers(v1::CreateTokenRequest::default(), headers))
            .await;
        let with_keys = maintenance.backup(with_headers(backup("open sesame"), headers)).await;
        let refusals =
            [made.err(), with_keys.err()].map(|refusal| refusal.map(|status| status.code()));
        assert_eq!(refusals, [Some(Code::PermissionDenied); 2], "{stem:?}");
        maintenance.backup(with_headers(backup(""), headers)).await?;
        expect("Cluster/CreateToken", "jane", 403);
        expect("Maintenance/Backup", "jane", 403);
        expect("Maintenance/Backup", "jane", 200);
    }
    assert_eq!(members(&cluster)?.len(), 1);

    let token = token(&cluster, &[])?;
    let mut anonymous = ClusterClient::new(channel(&cluster, cluster.api(0), None).await?);
    assert!(anonymous.remove(v1::MemberRequest { member: "m1".to_owned() }).await.is_err());
    anonymous.join(join_request("m2", &token, &key)?).await?;
    expect("Cluster/CreateToken", "admin", 200);
    expect("Cluster/Remove", "", 401);
    expect("Cluster/Join", "", 200);
    let log = fs::read_to_string(at("m1/audit"))?;
    let events = log.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let summary = |event: &Value| {
        let user = event.get("impersonatedUser").unwrap_or(&event["user"])["username"]
            .as_str()
            .unwrap_or_default();
        json!([event["requestURI"], user, event["responseStatus"]["code"]])
    };
    assert_eq!(events.iter().map(summary).collect::<Vec<_>>(), expected);
    let [id, secret, _] = token.split('.').collect::<Vec<_>>()[..] else {
        anyhow::bail!("{token} is no token")
    };
    let annotations = json!({
        "trireme.io/member": "m2", "trireme.io/member-id": "2", "trireme.io/token-id": id, "trireme.io/keys": "ca.key,secrets.key",
    });
    assert_eq!(events.last().context("an event")?["annotations"], annotations);
    assert!(!log.contains(secret) && !log.contains("open sesame"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_admits_one_machine_which_may_ask_again() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    for master in 0..3 {
        let knows_level =
            async || Ok(cluster.standing(master).await?["clusterLevel"].as_u64() >= Some(6));
        eventually("the cluster's level is known", knows_level).await?;
    }
    let token = token(&cluster, &[])?;
    let join = async |master: usize,
                      name: &str,
                      key: &KeyPair|
           -> Result<Result<v1::JoinResponse, Code>> {
        let mut client = ClusterClient::new(channel(&cluster, cluster.api(master), None).await?);
        let answer = client.join(join_request(name, &token, key)?).await;
        Ok(answer.map(tonic::Response::into_inner).map_err(|status| status.code()))
    };
    let (names, keys) = (
        ["a", "b", "c"],
        [
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        ],
    );
    let answers =
        futures::future::try_join_all((0..3).map(|at| join(at, names[at], &keys[at]))).await?;
    let denied = Err(Code::PermissionDenied);
    assert_eq!(answers.iter().filter(|answer| **answer == denied).count(), 2);
    let first = answers.iter().position(Result::is_ok).context("one has joined")?;
    let (name, key) = (names[first], &keys[first]);
    assert_eq!(members(&cluster)?.len(), 4);
    assert_eq!(join(0, name, &keys[(first + 1) % 3]).await?, denied, "another key");
    assert_eq!(join(0, "other", key).await?, denied, "another name");
    // The member that the lost answer made counts as alive for a moment.
    let again = async || {
        Ok(join(1, name, key).await?.is_ok_and(|answer| answer.ca_key_pem.contains("PRIVATE KEY")))
    };
    eventually("the same machine gets its answer", again).await?;
    cluster.ctl(&["remove", name, "--yes"])?;
    assert_eq!(join(2, name, key).await?, denied, "after its removal");
    Ok(())
}
