//! A master behind the front door: its readiness, and its connections.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use api_http::{Address, connect_any};
use parking_lot::Mutex;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use trireme_net::readiness::Probe;

use crate::silence::Responsiveness;

/// How often a master's readiness is probed while clients connect. A stopped master gets no more
/// connections after this time.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// The probe interval for a ready master while no client connects; those probes serve the metrics.
/// At the full rate, probes would be a sixth of what an idle master costs.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A master that does not answer a probe within this is not ready. The first probe takes three
/// round trips, and may lose a packet.
pub(crate) const PROBE_LIMIT: Duration = Duration::from_secs(3);

/// A master's connections are closed when it has failed its probes for this long while another
/// master was ready. A master that stops drains its connections in less time. With a second
/// witness, `silence.rs` closes them earlier.
///
/// For a silent master, this counts from its last good probe: its clients have waited since then.
const UNREADY_LIMIT: Duration = Duration::from_secs(6);

/// How long a client waits for a probe that is due, or for a lookup. Then it uses the last result.
const REFRESH_LIMIT: Duration = Duration::from_millis(100);

/// Asks a master whether it is ready. Tests replace the real probe.
pub(crate) trait Readiness {
    async fn is_ready(&mut self) -> bool;
}

impl Readiness for Probe {
    async fn is_ready(&mut self) -> bool {
        self.get("/readyz", PROBE_LIMIT).await.is_some()
    }
}

#[derive(Debug)]
pub(crate) struct Backend {
    pub(crate) address: Address,
    /// What its name resolved to last.
    resolved: watch::Sender<Vec<SocketAddr>>,
    pub(crate) ready: AtomicBool,
    /// Whether its last probe failed slowly, as with a machine that is off.
    is_silent: AtomicBool,
    pub(crate) connections: AtomicUsize,
    /// Connections relayed so far.
    pub(crate) carried: AtomicU64,
    /// Whether it has left the cluster.
    pub(crate) gone: AtomicBool,
    /// When the last probe ended.
    probed_at: watch::Sender<Instant>,
    /// Notified when a client connects.
    wanted: Notify,
    /// Since when it has passed no probe while another master was ready.
    unready_since: Mutex<Option<Instant>>,
    pub(crate) responsiveness: Mutex<Responsiveness>,
    /// Closes its connections.
    pub(crate) close: Notify,
}

impl Backend {
    pub(crate) fn new(address: Address) -> Arc<Self> {
        Arc::new(Self {
            address,
            resolved: watch::Sender::new(Vec::new()),
            ready: AtomicBool::new(false),
            is_silent: AtomicBool::new(false),
            connections: AtomicUsize::new(0),
            carried: AtomicU64::new(0),
            gone: AtomicBool::new(false),
            probed_at: watch::Sender::new(Instant::now()),
            wanted: Notify::new(),
            unready_since: Mutex::default(),
            responsiveness: Mutex::default(),
            close: Notify::new(),
        })
    }

    pub(crate) fn close_connections(&self, why: &str) {
        let connections = self.connections.load(Ordering::Relaxed);
        if connections > 0 {
            tracing::info!(master = %self.address, connections, "closing its connections: {why}");
        }
        self.close.notify_waiters();
    }

    /// Looks its name up. The last answer stays when DNS is slow or down.
    async fn resolve(&self, limit: Duration) {
        if let Ok(Ok(found)) = timeout(limit, lookup_host(self.address.to_string())).await {
            let mut found: Vec<SocketAddr> = found.collect();
            self.resolved.send_if_modified(|known| {
                std::mem::swap(known, &mut found);
                *known != found
            });
        }
    }

    /// A connection, and the address that it leads to.
    pub(crate) async fn connect(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let limit = if self.resolved.borrow().is_empty() { PROBE_LIMIT } else { REFRESH_LIMIT };
        self.resolve(limit).await;
        let addresses = self.resolved.borrow().clone();
        let stream = connect_any(addresses).await?;
        let reached = stream.peer_addr()?;
        Ok((stream, reached))
    }

    /// Waits until its name no longer resolves to `old`. Nothing else would close the connections
    /// to the old one for minutes.
    pub(crate) async fn moved_from(&self, old: SocketAddr) {
        let mut resolved = self.resolved.subscribe();
        while resolved.changed().await.is_ok() && resolved.borrow().contains(&old) {}
    }

    /// Probes until the master has left the cluster.
    pub(crate) async fn keep_probing(self: Arc<Self>, mut probe: impl Readiness) {
        let mut last_good = None;
        while !self.gone.load(Ordering::Relaxed) {
            let begun = Instant::now();
            let ready = probe.is_ready().await;
            if ready && !self.ready.load(Ordering::Relaxed) {
                self.resolve(PROBE_LIMIT).await;
            }
            let is_silent = !ready && begun.elapsed() >= crate::CONNECT_LIMIT;
            self.is_silent.store(is_silent, Ordering::Relaxed);
            if self.ready.swap(ready, Ordering::Relaxed) != ready {
                tracing::info!(master = %self.address, ready, "readiness changed");
            }

            if ready {
                *self.unready_since.lock() = None;
            } else if is_silent && last_good.is_some() {
                *self.unready_since.lock() = last_good;
            }
            last_good = ready.then(Instant::now);

            self.probed_at.send_replace(Instant::now());
            sleep_until(begun + PROBE_INTERVAL).await;
            if self.ready.load(Ordering::Relaxed) {
                let _ = timeout_at(begun + IDLE_PROBE_INTERVAL, self.wanted.notified()).await;
            }
        }
    }

    /// Waits briefly for a recent probe if the master counts as ready. Called when a client
    /// connects.
    pub(crate) async fn refresh(&self) {
        self.wanted.notify_one();
        let mut probed_at = self.probed_at.subscribe();
        let is_recent =
            |at: &Instant| !self.ready.load(Ordering::Relaxed) || at.elapsed() <= PROBE_INTERVAL;
        let _ = timeout(REFRESH_LIMIT, probed_at.wait_for(is_recent)).await;
    }
}

/// Counts a connection to a master for as long as it exists.
pub(crate) struct CountedConnection<'b>(&'b Backend);

impl<'b> CountedConnection<'b> {
    pub(crate) fn count(backend: &'b Backend) -> Self {
        backend.connections.fetch_add(1, Ordering::Relaxed);
        Self(backend)
    }
}

impl Drop for CountedConnection<'_> {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Closes the connections of masters that stay unready, if their clients have another master to go
/// to. A silent master cannot do that itself, and its watches would hang.
pub(crate) fn close_unready(backends: &[Arc<Backend>]) {
    let is_any_ready = backends.iter().any(|backend| backend.ready.load(Ordering::Relaxed));
    for backend in backends {
        let mut since = backend.unready_since.lock();
        if !is_any_ready || backend.ready.load(Ordering::Relaxed) {
            *since = None;
        } else if since.get_or_insert_with(Instant::now).elapsed() >= UNREADY_LIMIT {
            backend.close_connections("it stays unready");
        }
    }
}

/// The order in which to try the masters: ready ones first, silent and late ones last, then by
/// load.
pub(crate) fn order(backends: &[Arc<Backend>]) -> Vec<Arc<Backend>> {
    let mut order = backends.to_vec();
    order.sort_by_cached_key(|backend| {
        (
            !backend.ready.load(Ordering::Relaxed),
            backend.is_silent.load(Ordering::Relaxed),
            backend.responsiveness.lock().is_late(),
            backend.connections.load(Ordering::Relaxed),
        )
    });
    order
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::sleep;

    use super::*;

    fn backend(port: u16) -> Arc<Backend> {
        Backend::new(Address::new("127.0.0.1", port))
    }

    /// A master, which answers as `answer` says, or never.
    #[derive(Clone, Default)]
    struct Master {
        answer: Arc<Mutex<Option<bool>>>,
        probes: Arc<AtomicUsize>,
    }

    impl Readiness for Master {
        async fn is_ready(&mut self) -> bool {
            self.probes.fetch_add(1, Ordering::Relaxed);
            let answer = *self.answer.lock();
            sleep(if answer.is_some() { Duration::from_millis(1) } else { PROBE_LIMIT }).await;
            answer == Some(true)
        }
    }

    fn probed(is_ready: bool) -> (Arc<Backend>, Master) {
        let (backend, master) = (backend(1), Master::default());
        *master.answer.lock() = Some(is_ready);
        tokio::spawn(backend.clone().keep_probing(master.clone()));
        (backend, master)
    }

    #[tokio::test(start_paused = true)]
    async fn an_unready_master_loses_its_clients_only_to_a_ready_one() {
        let (unready, _) = probed(false);
        let (other, other_master) = probed(false);
        let backends = [unready, other];
        for (is_other_ready, seconds, is_closed) in
            [(false, 20, false), (true, 5, false), (true, 3, true)]
        {
            *other_master.answer.lock() = Some(is_other_ready);
            let closed = backends.each_ref().map(|backend| backend.close.notified());
            for _ in 0..seconds {
                sleep(Duration::from_secs(1)).await;
                close_unready(&backends);
            }
            assert_eq!(closed.map(|closed| closed.now_or_never().is_some()), [is_closed, false]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_last_good_probe_and_draining_from_its_start() {
        // The last good probe is at 2 s, and the change at 2.5 s.
        for (answer, closed_at_s) in [(None, 8), (Some(false), 10)] {
            let (backend, master) = probed(true);
            let backends = [backend, probed(true).0];
            let begun = Instant::now();
            sleep(Duration::from_millis(2500)).await;
            *master.answer.lock() = answer;

            let mut closed = Box::pin(backends[0].close.notified());
            while closed.as_mut().now_or_never().is_none() {
                sleep(Duration::from_millis(100)).await;
                close_unready(&backends);
            }
            assert_eq!(begun.elapsed().as_secs(), closed_at_s, "{answer:?}");
        }
    }

    #[tokio::test]
    async fn only_connections_to_a_former_address_are_closed() {
        let backend = backend(1);
        let mut moves =
            [1, 2].map(|host| Box::pin(backend.moved_from(([127, 0, 0, host], 1).into())));
        assert_eq!(moves.each_mut().map(|moved| moved.now_or_never().is_some()), [false, false]);
        backend.resolve(PROBE_LIMIT).await;
        assert_eq!(moves.map(|moved| moved.now_or_never().is_some()), [false, true]);
    }

    #[test]
    fn ready_masters_with_few_connections_come_first() {
        let backends =
            [(1, false, 0), (2, true, 5), (3, true, 2)].map(|(port, ready, connections)| {
                let backend = backend(port);
                backend.ready.store(ready, Ordering::Relaxed);
                backend.connections.store(connections, Ordering::Relaxed);
                backend
            });
        let ports: Vec<u16> = order(&backends).iter().map(|backend| backend.address.port).collect();
        assert_eq!(ports, [3, 2, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_ready_master_that_nobody_wants_is_probed_rarely() {
        for (is_ready, has_clients, expected) in
            [(true, false, 2), (true, true, 16), (false, false, 16)]
        {
            let (backend, master) = probed(is_ready);
            for _ in 0..39 {
                sleep(Duration::from_millis(100)).await;
                if has_clients {
                    backend.refresh().await;
                }
            }
            assert_eq!(
                master.probes.load(Ordering::Relaxed),
                expected,
                "ready {is_ready}, clients {has_clients}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_client_after_a_rest_waits_for_a_probe() {
        for (answer, is_ready, waited_ms) in
            [(Some(true), true, 1), (Some(false), false, 1), (None, true, 100)]
        {
            let (backend, master) = probed(true);
            sleep(Duration::from_secs(1)).await;
            *master.answer.lock() = answer;
            let begun = Instant::now();
            backend.refresh().await;
            let found = (backend.ready.load(Ordering::Relaxed), begun.elapsed().as_millis());
            assert_eq!(found, (is_ready, waited_ms), "{answer:?}");
        }
    }
}
