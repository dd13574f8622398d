//! The store that is measured: three members of Trireme.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api_proto::etcd::etcdserverpb as pb;
use tests_e2e::Cluster;
use tests_e2e::client::Credentials;

use super::client::Client;

/// The names of the members' processes.
pub const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];

/// The store that is measured.
pub struct MeasuredStore {
    /// The members' addresses, the leader's first.
    pub addresses: Vec<SocketAddr>,
    /// The ids of the members' processes.
    pub pids: Vec<i32>,
    /// The credentials for TLS.
    pub credentials: Option<Credentials>,
}

/// The members that get a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Members {
    /// All members in turn.
    All,
    Leader,
    /// One follower.
    Follower,
}

impl MeasuredStore {
    /// The members of a cluster, once one of them leads.
    pub async fn of(cluster: &Cluster, credentials: Option<Credentials>) -> Result<Self> {
        let addresses = (0..MEMBERS.len()).map(|index| cluster.etcd(index)).collect();
        let pids = MEMBERS.iter().map(|name| cluster.pid(name)).collect::<Result<_>>()?;
        Self { addresses, pids, credentials }.wait_for_leader().await
    }

    /// Waits until there is a leader, and puts it first.
    async fn wait_for_leader(mut self) -> Result<Self> {
        let begun = Instant::now();
        loop {
            if let Ok(leader) = self.leader().await {
                self.addresses.swap(0, leader);
                return Ok(self);
            }
            if begun.elapsed() > Duration::from_secs(60) {
                bail!("the store has no leader after a minute");
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn leader(&self) -> Result<usize> {
        for (index, address) in self.addresses.iter().enumerate() {
            let client = Client::connect(*address, self.credentials.as_ref()).await?;
            let status: pb::StatusResponse =
                client.call("/etcdserverpb.Maintenance/Status", &pb::StatusRequest {}).await?;
            if status.leader != 0
                && status.header.is_some_and(|header| header.member_id == status.leader)
            {
                return Ok(index);
            }
        }
        bail!("no member leads")
    }

    /// Opens connections to these members.
    pub async fn connect(&self, members: Members, count: usize) -> Result<Vec<Client>> {
        let addresses = match members {
            Members::All => &self.addresses[..],
            Members::Leader => &self.addresses[..1],
            Members::Follower => &self.addresses[1..2],
        };
        let mut clients = Vec::with_capacity(count);
        for index in 0..count {
            let address = addresses[index % addresses.len()];
            clients.push(Client::connect(address, self.credentials.as_ref()).await?);
        }
        Ok(clients)
    }
}
