//! Connections to the other members, and what this member learns from what they answer.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use raft_proto::peer::peer_client::PeerClient;
use raft_state::store::StoreStatus;
use tokio::net::UnixStream;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::config::PeerTls;
use crate::election::timeouts::{CALL_TIMEOUT, Timeouts};
use crate::environment::Environment;
use crate::environment::faults::Faults;
use crate::peer::address_book::AddressBook;
use crate::peer::followers::Followers;
use crate::peer::headers::MessageHeaders;
use crate::peer::pause::Pause;
use crate::peer::stored_logs::StoredLogs;
use crate::peer::transport::channel::PeerChannel;
use crate::peer::transport::link::{Ends, Link};
use crate::peer::transport::resolver::Resolver;
use crate::peer::transport::tls;
use crate::peer::transport::tls_channel::TlsChannel;
use crate::raft::types::LeaderId;

/// A message may be this large: one log entry and what surrounds it.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Interval between log messages about the same refusal of a peer.
const REPEAT_REFUSAL_AFTER: Duration = Duration::from_secs(30);

/// The purpose of a connection. Each lane has a connection of its own, so that a full one never
/// delays the requests of another lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Votes, heartbeats, read indexes: small and urgent.
    Control,
    /// Log entries.
    Replication,
    /// Proposals that are forwarded to the leader.
    Forward,
    /// Snapshots.
    Bulk,
}

/// The other members: connections to them, and what this member knows of them.
pub(crate) struct Peers {
    pub(crate) headers: MessageHeaders,
    tls: Mutex<watch::Receiver<PeerTls>>,
    resolver: Resolver,
    faults: Option<Arc<Faults>>,
    environment: Option<Arc<dyn Environment>>,
    /// `None` once closed.
    channels: Mutex<Option<Channels>>,
    /// Notified when a connection that worked is gone.
    disconnected: Mutex<BTreeMap<(u64, Lane), Arc<Notify>>>,
    /// The last index that each peer has stored, with the leader id of this member's latest term as
    /// the leader.
    replicated: Mutex<BTreeMap<u64, (LeaderId, Option<u64>)>>,
    pub(crate) timeouts: Arc<Timeouts>,
    pub(crate) followers: Followers,
    pub(crate) pause: Pause,
    pub(crate) stored_logs: StoredLogs,
    /// The last logged refusal of each peer, and when it was logged.
    refusals: Mutex<BTreeMap<u64, (String, Instant)>>,
    /// Where members listen. openraft's clients know only their addresses at the time when the
    /// clients were made.
    pub(crate) addresses: AddressBook,
}

/// Connections, each with the address that it was made for.
type Channels = BTreeMap<(u64, Lane), (String, PeerChannel)>;

/// A client of the peer protocol.
pub(crate) type Client = PeerClient<PeerChannel>;

impl Peers {
    pub(crate) fn new(
        headers: MessageHeaders,
        tls: &watch::Receiver<PeerTls>,
        timeouts: Arc<Timeouts>,
        addresses: AddressBook,
        faults: Option<Arc<Faults>>,
        environment: Option<Arc<dyn Environment>>,
    ) -> Self {
        Self {
            headers,
            tls: Mutex::new(tls.clone()),
            resolver: Resolver::default(),
            faults,
            environment,
            channels: Mutex::new(Some(Channels::new())),
            disconnected: Mutex::default(),
            replicated: Mutex::default(),
            timeouts,
            followers: Followers::default(),
            pause: Pause::default(),
            stored_logs: StoredLogs::default(),
            refusals: Mutex::default(),
            addresses,
        }
    }

    /// A client of a peer. It connects on first use, and again whenever the connection broke.
    /// `hint` is the last known address of the peer, which may have moved since.
    pub(crate) fn client(&self, peer: u64, hint: &str, lane: Lane) -> io::Result<Client> {
        let address = self.addresses.address(peer, hint);
        let mut channels = self.channels.lock();
        let channels =
            channels.as_mut().ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected))?;

        // Channels reconnect by themselves, but only with the certificate that they were made with.
        if self.tls.lock().has_changed().unwrap_or(false) {
            self.tls.lock().mark_unchanged();
            channels.clear();
        }

        if let Some((known, channel)) = channels.get(&(peer, lane))
            && *known == address
        {
            return Ok(client_of(channel.clone()));
        }

        let channel = self.channel(peer, &address, lane, Some(self.disconnected(peer, lane)))?;
        channels.insert((peer, lane), (address, channel.clone()));
        Ok(client_of(channel))
    }

    /// Follows the addresses in the membership, for as long as this member runs.
    pub(crate) async fn follow_membership(
        self: Arc<Self>,
        mut status: watch::Receiver<StoreStatus>,
    ) {
        let mut known = Vec::new();
        loop {
            match status.wait_for(|status| status.members != known).await {
                Ok(status) => known.clone_from(&status.members),
                Err(_) => return,
            }
            self.addresses.set_membership(&known);
        }
    }

    /// A client of the member that listens at an address, on a connection of its own. `peer` is the
    /// member that is expected there, 0 when that is not known.
    pub(crate) fn client_at(&self, peer: u64, address: &str) -> io::Result<Client> {
        self.channel_at(peer, address).map(client_of)
    }

    /// The connection of [`Self::client_at`].
    pub(crate) fn channel_at(&self, peer: u64, address: &str) -> io::Result<PeerChannel> {
        self.channel(peer, address, Lane::Control, None)
    }

    /// Notified when a connection to a peer that worked is gone.
    pub(crate) fn disconnected(&self, peer: u64, lane: Lane) -> Arc<Notify> {
        self.disconnected.lock().entry((peer, lane)).or_default().clone()
    }

    /// The members to which one of the permanent connections is down. `prewarm.rs` keeps trying
    /// those to voters.
    pub(crate) fn unreached(&self) -> Vec<u64> {
        let channels = self.channels.lock();
        let down = channels
            .iter()
            .flatten()
            .filter(|((_, lane), (_, channel))| *lane != Lane::Bulk && channel.is_down());
        let mut members: Vec<u64> = down.map(|((peer, _), _)| *peer).collect();
        members.dedup();
        members
    }

    /// Whether there are connections that can be opened in advance. The simulator's network has
    /// none.
    pub(crate) fn has_connections(&self) -> bool {
        self.environment.is_none()
    }

    /// Closes all connections. Requests that wait in them hold references to the log and to this
    /// object itself, which would never be freed otherwise.
    pub(crate) fn close(&self) {
        let channels = self.channels.lock().take();
        drop(channels);
    }

    fn channel(
        &self,
        peer: u64,
        address: &str,
        lane: Lane,
        disconnected: Option<Arc<Notify>>,
    ) -> io::Result<PeerChannel> {
        if let Some(environment) = &self.environment {
            return Ok(PeerChannel::Environment(
                environment.clone(),
                address.to_owned(),
                lane as usize,
            ));
        }

        let connector = tls::Connector::new(&self.tls.lock().borrow()).map_err(io::Error::other)?;
        let ends = self.ends(peer, lane);
        let faults = self.faults.clone();
        let address = address.to_owned();
        let timeouts = self.timeouts.clone();
        let resolver = self.resolver.clone();
        let revocations = self.headers.revocations.clone();
        let is_path = self.uses_unix_sockets();

        // The channel calls this for each attempt to connect.
        Ok(PeerChannel::Tls(TlsChannel::new(move || {
            let faults = faults.clone();
            let address = address.clone();
            let disconnected = disconnected.clone();
            let resolver = resolver.clone();
            let connector = connector.clone();
            let revocations = revocations.clone();
            let timeouts = timeouts.clone();
            let connect = async move {
                if is_path {
                    let stream = UnixStream::connect(&address).await?;
                    return Box::pin(connector.connect(stream, &address, &revocations)).await;
                }
                let addresses = resolver.resolve(&address).await?;
                let link = Link::connect(&addresses, ends, faults, timeouts).await?;
                Box::pin(connector.connect(link.notifies(disconnected), &address, &revocations))
                    .await
            };
            async move { tokio::time::timeout(CALL_TIMEOUT, connect).await? }.boxed()
        })))
    }

    fn uses_unix_sockets(&self) -> bool {
        let tls = self.tls.lock();
        tls.borrow().external.as_ref().is_some_and(|transport| transport.uses_unix_sockets())
    }

    fn ends(&self, peer: u64, lane: Lane) -> Ends {
        Ends { from: self.headers.id, to: peer, carries_entries: lane == Lane::Replication }
    }

    /// Records that a peer has stored this leader's log up to an index.
    pub(crate) fn set_stored(&self, peer: u64, leader: LeaderId, upto: Option<u64>) {
        let stored = (leader, upto);
        self.replicated
            .lock()
            .entry(peer)
            .and_modify(|known| *known = stored.max(*known))
            .or_insert(stored);
    }

    /// Whether a peer that reports a conflict at this index has lost entries that it had stored.
    pub(crate) fn has_lost_entries(&self, peer: u64, leader: LeaderId, conflict: u64) -> bool {
        let replicated = self.replicated.lock();
        let Some((stored_for, upto)) = replicated.get(&peer) else { return false };
        *stored_for == leader && Some(conflict) <= *upto
    }

    /// Logs that a peer refuses this member or must be left alone. The same message is repeated
    /// only after [`REPEAT_REFUSAL_AFTER`].
    pub(crate) fn log_refusal(&self, peer: u64, what: &str) {
        let mut refusals = self.refusals.lock();
        let is_logged = refusals
            .get(&peer)
            .is_some_and(|(last, at)| last == what && at.elapsed() < REPEAT_REFUSAL_AFTER);
        if !is_logged {
            tracing::error!(peer, "{what}");
            refusals.insert(peer, (what.to_owned(), Instant::now()));
        }
    }

    /// Whether the machine of a peer refuses connections, which proves that its process is dead.
    /// Silence proves nothing.
    pub(crate) async fn is_refused(&self, peer: u64, hint: &str) -> bool {
        let address = &self.addresses.address(peer, hint);
        if let Some(environment) = &self.environment {
            return environment.is_refused(address).await;
        }

        let is_refusal = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        if self.uses_unix_sockets() {
            return UnixStream::connect(address).await.is_err_and(is_refusal);
        }
        let Ok(addresses) = self.resolver.resolve(address).await else { return false };
        let ends = self.ends(peer, Lane::Control);
        let connect = Link::connect(&addresses, ends, self.faults.clone(), self.timeouts.clone());
        connect.await.is_err_and(is_refusal)
    }
}

pub(crate) fn client_of(channel: PeerChannel) -> Client {
    PeerClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}
