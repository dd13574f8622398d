//! The etcd of the old control plane, asked with kube-apiserver's certificate.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use api_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use api_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use api_proto::etcd::etcdserverpb::{MemberListRequest, SnapshotRequest};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use super::static_pod::StaticPod;

/// For the connection, and for the beginning of each answer. etcd is on this machine.
const LIMIT: Duration = Duration::from_secs(30);

pub struct Etcd(Channel);

impl Etcd {
    pub fn of(api_server: &StaticPod) -> Result<Self> {
        let servers = api_server.flag("etcd-servers").context("kube-apiserver has no --etcd-servers")?;
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(api_server.file("etcd-cafile")?))
            .identity(Identity::from_pem(api_server.file("etcd-certfile")?, api_server.file("etcd-keyfile")?));
        let endpoint = Endpoint::from_shared(servers.split(',').next().unwrap_or(servers).to_owned())?;
        Ok(Self(endpoint.connect_timeout(LIMIT).timeout(LIMIT).tls_config(tls)?.connect_lazy()))
    }

    /// The peer URLs of all members: one that has not started yet has no name.
    pub async fn members(&self) -> Result<Vec<String>> {
        let answer = ClusterClient::new(self.0.clone()).member_list(MemberListRequest::default()).await;
        let members = answer.context("asking etcd for its members")?.into_inner().members;
        Ok(members.into_iter().map(|member| member.peer_ur_ls.join(",")).collect())
    }

    /// Saves a snapshot, which has every write that etcd has acknowledged.
    pub async fn save(&self, path: &Path) -> Result<()> {
        let saved = async {
            let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
            let mut parts = MaintenanceClient::new(self.0.clone()).snapshot(SnapshotRequest {}).await?.into_inner();
            while let Some(part) = tokio::time::timeout(LIMIT, parts.message()).await?? {
                file.write_all(&part.blob)?;
            }
            anyhow::Ok(())
        };
        saved.await.context("saving a snapshot of etcd")
    }
}
