//! The lineage check of a node's client: every new connection asks for the master's lineage before
//! it carries a request.
//!
//! The check is per connection, because an address may lead to another cluster at any time.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::connect::{self, Connection, Dialer};
use crate::error::Error;
use crate::lineage::{ClusterChoice, KnownClusters, LineageReport, PATH};

/// A master answers from memory. One that takes longer is catching up, and is passed over.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// How often a master that is unready or has no lineage is asked again: a few times before a node
/// may change cluster.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Stores what a node remembers. It may block.
pub type SaveClusters = Arc<dyn Fn(&KnownClusters) + Send + Sync>;

pub(crate) struct LineageCheck {
    known: Mutex<KnownClusters>,
    save: SaveClusters,
    /// Since when the client has been looking for a ready master of its cluster.
    searching_since: Mutex<Option<Instant>>,
    /// Counts the changes of cluster.
    changes: watch::Sender<u64>,
}

impl LineageCheck {
    pub(crate) fn new(
        known: KnownClusters,
        save: SaveClusters,
        changes: watch::Sender<u64>,
    ) -> Self {
        Self { known: Mutex::new(known), save, searching_since: Mutex::default(), changes }
    }

    /// Connects to a master that the node may use. `all` are the addresses at which its own cluster
    /// may be.
    pub(crate) async fn connect(
        self: &Arc<Self>,
        endpoint: &str,
        all: &[String],
        dialer: &Dialer,
    ) -> Result<Arc<Connection>, Error> {
        let since = *self.searching_since.lock().get_or_insert_with(Instant::now);
        let connection = connect::connect(endpoint, dialer).await?;
        let Some(master) = fetch_report(&connection).await? else {
            *self.searching_since.lock() = None;
            return Ok(connection);
        };

        let mut choice = self.choose(&master, Duration::ZERO);
        if choice == ClusterChoice::Stay && master.ready {
            if let Some(own) = self.find_own(all, dialer).await {
                tracing::warn!(
                    endpoint,
                    "this master belongs to another cluster; the node stays with its own"
                );
                *self.searching_since.lock() = None;
                send_report(&own, &master).await;
                return Ok(own);
            }
            choice = self.choose(&master, since.elapsed());
        }
        tracing::debug!(endpoint, ?master, ?choice, "checked a master's lineage");

        match choice {
            ClusterChoice::Use => {}
            ClusterChoice::Adopt => self.adopt(&master).await,
            ClusterChoice::Stay => return Err(other_cluster(endpoint)),
            ClusterChoice::Refuse => {
                let own = self.known.lock().report();
                send_report(&connection, &own).await;
                return Err(Error::Broken(format!(
                    "{endpoint} belongs to a cluster that this node's cluster has replaced: see docs/operate/lineage.md"
                )));
            }
        }

        if !self.note_service(&master) {
            tokio::spawn(self.clone().recheck(Arc::downgrade(&connection)));
        }
        Ok(connection)
    }

    /// Fails if the master at this address belongs to another cluster. It never changes the node's
    /// cluster.
    pub(crate) async fn verify(&self, endpoint: &str, dialer: &Dialer) -> Result<(), Error> {
        let report = {
            let connection = connect::connect(endpoint, dialer).await?;
            fetch_report(&connection).await?
        };
        let master = report.unwrap_or_default();
        match self.choose(&master, Duration::ZERO) {
            ClusterChoice::Use | ClusterChoice::Adopt => Ok(()),
            ClusterChoice::Stay | ClusterChoice::Refuse => Err(other_cluster(endpoint)),
        }
    }

    fn choose(&self, master: &LineageReport, outage: Duration) -> ClusterChoice {
        self.known.lock().choose(master, outage)
    }

    /// Ends the search if the master in use serves. Returns whether it also has a lineage, so that
    /// nothing is left to learn.
    fn note_service(&self, master: &LineageReport) -> bool {
        if master.ready {
            *self.searching_since.lock() = None;
        }
        master.ready && master.id.is_some()
    }

    /// A connection to a ready master of the node's own cluster.
    async fn find_own(&self, all: &[String], dialer: &Dialer) -> Option<Arc<Connection>> {
        let mut answers = FuturesUnordered::new();
        for endpoint in all {
            answers.push(async move {
                let connection = connect::connect(endpoint, dialer).await.ok()?;
                let master = fetch_report(&connection).await.ok()??;
                let is_usable = master.ready && master.id == self.known.lock().own;
                is_usable.then_some(connection)
            });
        }

        loop {
            if let Some(connection) = answers.next().await? {
                return Some(connection);
            }
        }
    }

    async fn adopt(&self, master: &LineageReport) {
        let mut known = self.known.lock().clone();
        if let Some(left) = &known.own {
            tracing::warn!(
                left,
                joined = master.id,
                "this node changes cluster, because its own does not answer"
            );
            self.changes.send_modify(|count| *count += 1);
        }
        known.adopt(master);
        self.known.lock().clone_from(&known);

        let save = self.save.clone();
        // This fails only while the runtime is shutting down.
        let _ = tokio::task::spawn_blocking(move || save(&known)).await;
    }

    /// Asks the master of a connection until it serves and has a lineage. If that is not the
    /// node's, the client connects again.
    async fn recheck(self: Arc<Self>, connection: Weak<Connection>) {
        loop {
            sleep(RECHECK_INTERVAL).await;
            let Some(connection) = connection.upgrade().filter(|open| !open.sender.is_closed())
            else {
                return;
            };
            let Ok(Some(master)) = fetch_report(&connection).await else { continue };
            if self.choose(&master, Duration::ZERO) != ClusterChoice::Use {
                connection.is_unready.send_replace(true);
                return;
            }
            if self.note_service(&master) {
                return;
            }
        }
    }
}

fn other_cluster(endpoint: &str) -> Error {
    Error::Broken(format!("{endpoint} belongs to another cluster"))
}

/// The master's report; `None` from a kube-apiserver, which refuses the path.
async fn fetch_report(connection: &Connection) -> Result<Option<LineageReport>, Error> {
    match send(connection, Method::GET, Bytes::new()).await? {
        (StatusCode::OK, body) => {
            api_json::from_slice(&body).map_err(|error| Error::Malformed(error.to_string()))
        }
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, _) => Ok(None),
        _ => Err(Error::unready()),
    }
}

/// Reports another cluster to a master, which raises an alert about it.
async fn send_report(connection: &Connection, other: &LineageReport) {
    let body = api_json::to_value(other).unwrap_or_default().to_string();
    if let Err(error) = send(connection, Method::POST, body.into()).await {
        tracing::debug!(%error, "cannot tell a master of another cluster");
    }
}

async fn send(
    connection: &Connection,
    method: Method,
    body: Bytes,
) -> Result<(StatusCode, Bytes), Error> {
    let request = Request::builder().method(method).uri(format!("https://trireme{PATH}"));
    let request = request.body(Full::new(body)).map_err(Error::broken)?;
    let answer = async {
        let response = connection.sender.clone().send_request(request).await?;
        hyper::Result::Ok((response.status(), response.into_body().collect().await?.to_bytes()))
    };
    timeout(ANSWER_LIMIT, answer).await.map_err(Error::broken)?.map_err(Error::broken)
}
