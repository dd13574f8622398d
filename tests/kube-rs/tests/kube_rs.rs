//! kube-rs, the Kubernetes client for Rust: the example in the docs against real processes.

mod operator;

use std::convert::Infallible;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::controller::Action;
use kube::runtime::finalizer::finalizer;
use kube::{Api, ResourceExt};
use tests_e2e::Cluster;

#[allow(
    dead_code,
    clippy::print_stdout,
    reason = "its main function and what it prints are for readers"
)]
#[path = "../../../docs/examples/clients/kube-rs/main.rs"]
mod example;

#[tokio::test(flavor = "multi_thread")]
async fn kube_rs_example_works_through_the_load_balancer() -> anyhow::Result<()> {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let cluster = Cluster::up(3, 0)?;
    let kubeconfig = Kubeconfig::read_from(cluster.dir().join("kubeconfig"))?;
    let config =
        kube::Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    let client = kube::Client::try_from(config)?;
    tokio::time::timeout(std::time::Duration::from_secs(60), example::run(client.clone()))
        .await??;
    adds_and_removes_a_finalizer(Api::namespaced(client, "default")).await
}

/// The runtime's helper tests a missing member against `null`, which RFC 6902 would refuse.
async fn adds_and_removes_a_finalizer(maps: Api<ConfigMap>) -> anyhow::Result<()> {
    const FINALIZER: &str = "example.com/kept";
    let reconcile = async || {
        let handle = |_| async { Ok::<_, Infallible>(Action::await_change()) };
        anyhow::Ok(finalizer(&maps, FINALIZER, maps.get("kept").await?.into(), handle).await?)
    };
    maps.create(
        &Default::default(),
        &serde_json::from_value(serde_json::json!({"metadata": {"name": "kept"}}))?,
    )
    .await?;
    reconcile().await?;
    assert_eq!(maps.get("kept").await?.finalizers(), [FINALIZER]);
    maps.delete("kept", &Default::default()).await?;
    reconcile().await?;
    assert!(maps.get_opt("kept").await?.is_none());
    Ok(())
}
