//! The front door: a TCP load balancer, which gives the API of all masters one address.
//!
//! It does not terminate TLS: clients' certificates reach the masters, and it needs no key. A
//! connection goes to the ready master with the fewest connections, and to the next when that one
//! does not answer. A master that is no longer ready gets no new connections, and loses its old
//! ones after some seconds, or sooner if the leader does not hear it either. Any master can list
//! the others, so masters may come and go. Host names are resolved for each connection, so masters
//! may also move.

mod backend;
mod client_hello;
mod relay;
mod silence;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use api_http::Route;
use futures::future::{BoxFuture, join_all};
use parking_lot::RwLock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use rustls::ClientConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use trireme_net::readiness::Probe;
use trireme_net::tcp;

pub use api_http::Address;

use self::backend::{
    Backend, CountedConnection, PROBE_INTERVAL, PROBE_LIMIT, close_unready, order,
};
use self::client_hello::{ClientHello, Reply};

/// How often the list of masters is fetched.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);
/// A master that does not accept a connection within this is skipped in the first round.
const CONNECT_LIMIT: Duration = Duration::from_millis(500);
/// How long each master has to answer a client's first bytes, beyond its round trip, in each round
/// over all masters. The limits grow because all masters may be short of CPU. After the last round
/// the connection is closed, and the client has to try again.
const REPLY_LIMITS: [Duration; 3] =
    [Duration::from_millis(400), Duration::from_secs(1), Duration::from_secs(3)];

/// A front door, with the masters behind it.
#[derive(Debug)]
pub struct FrontDoor {
    backends: RwLock<Vec<Arc<Backend>>>,
    /// Masters named on the command line. They are never removed, because all others may leave.
    given: Vec<Address>,
    tls: Arc<ClientConfig>,
    /// Connections that no master took.
    turned_away: AtomicU64,
}

impl FrontDoor {
    /// Begins to probe the masters that are given.
    pub fn new(given: Vec<Address>, tls: Arc<ClientConfig>) -> Arc<Self> {
        let door = Arc::new(Self {
            backends: RwLock::default(),
            given,
            tls,
            turned_away: AtomicU64::new(0),
        });
        door.set_masters(&[]);
        door
    }

    /// Adds new masters, and removes those that are neither in the cluster nor on the command line.
    fn set_masters(self: &Arc<Self>, members: &[Address]) {
        let wanted: Vec<Address> = self.given.iter().chain(members).cloned().collect();
        let mut backends = self.backends.write();
        backends.retain(|backend| {
            let stays = wanted.contains(&backend.address);
            if !stays {
                tracing::info!(master = %backend.address, "this master has left the cluster");
                backend.gone.store(true, Ordering::Relaxed);
            }
            stays
        });

        for address in wanted {
            if backends.iter().all(|backend| backend.address != address) {
                let backend = Backend::new(address);
                backends.push(backend.clone());
                let door = self.clone();
                let all = move || door.backends.read().clone();
                tokio::spawn(silence::keep_asking(backend.clone(), self.probe(&backend), all));
                let probe = self.probe(&backend);
                tokio::spawn(backend.keep_probing(probe));
            }
        }
    }

    fn probe(&self, backend: &Backend) -> Probe {
        Probe::over(Route::direct(backend.address.clone(), Some(self.tls.clone())))
    }

    /// Keeps the list of masters current: any ready master has it. Also moves clients away from
    /// unready masters.
    async fn discover(self: Arc<Self>) {
        let mut tick = tokio::time::interval(DISCOVERY_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let is_ready = |backend: &Backend| {
            backend.ready.load(Ordering::Relaxed) && !backend.gone.load(Ordering::Relaxed)
        };

        let mut asked: Option<(Arc<Backend>, Probe)> = None;
        loop {
            tick.tick().await;
            close_unready(&self.backends.read());

            asked = asked.filter(|(backend, _)| is_ready(backend)).or_else(|| {
                let backend =
                    order(&self.backends.read()).into_iter().find(|backend| is_ready(backend))?;
                Some((backend.clone(), self.probe(&backend)))
            });
            let Some((_, probe)) = &mut asked else { continue };
            let Some(answer) = probe.get("/trireme/masters", PROBE_LIMIT).await else { continue };
            let named: Vec<String> = api_json::from_slice(&answer).unwrap_or_default();
            let members: Vec<Address> = named.iter().filter_map(|name| name.parse().ok()).collect();
            if !members.is_empty() {
                self.set_masters(&members);
            }
        }
    }
}

/// Serves until `stop` turns true.
pub fn serve(
    listen: SocketAddr,
    door: Arc<FrontDoor>,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let listener =
            TcpListener::bind(listen).await.with_context(|| format!("listening on {listen}"))?;
        let discovery = tokio::spawn(door.clone().discover());
        tracing::info!(%listen, "front door open");
        trireme_process::systemd::ready("open");
        loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((client, _)) => drop(tokio::spawn(forward(client, door.clone()))),
                    // Out of file descriptors, most likely. Connections that end make room; until
                    // then this loop must not spin.
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept");
                        tokio::time::sleep(PROBE_INTERVAL).await;
                    }
                },
                () = trireme_process::shutdown::requested(&mut stop) => {
                    discovery.abort();
                    return Ok(());
                }
            }
        }
    })
}

/// Relays a client's connection to a master that answers.
async fn forward(mut client: TcpStream, door: Arc<FrontDoor>) {
    if tcp::set_options(&client).is_err() {
        return;
    }
    let Some(mut client_hello) = ClientHello::read(&mut client).await else { return };
    let backends = door.backends.read().clone();
    join_all(backends.iter().map(|backend| backend.refresh())).await;

    for limit in REPLY_LIMITS {
        let mut is_worth_retrying = false;
        let tried = order(&door.backends.read());
        for backend in tried {
            let started = Instant::now();
            let connected = tokio::time::timeout(CONNECT_LIMIT.max(limit), backend.connect()).await;
            // Only a refusal is final: a distant master gets more time in the next round.
            is_worth_retrying |= !matches!(connected, Ok(Err(_)));
            let Ok(Ok((mut master, reached))) = connected else {
                backend.ready.store(false, Ordering::Relaxed);
                continue;
            };

            let _ = tcp::set_options(&master);
            let _counted = CountedConnection::count(&backend);
            match client_hello.offer(&mut client, &mut master, limit + started.elapsed()).await {
                Reply::Answered => {
                    backend.carried.fetch_add(1, Ordering::Relaxed);
                    tokio::select! {
                        () = relay::run(&mut client, &mut master) => {}
                        () = backend.close.notified() => {}
                        () = backend.moved_from(reached) => {}
                    }
                    return;
                }
                // The next probe may find it ready again.
                Reply::None => backend.ready.store(false, Ordering::Relaxed),
                Reply::ClientGone => return,
            }
        }
        if !is_worth_retrying {
            break;
        }
    }

    door.turned_away.fetch_add(1, Ordering::Relaxed);
    tracing::warn!("no master accepts connections");
}

impl Collector for FrontDoor {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        type Count = fn(&Backend) -> u64;
        let gauges: [(&str, &str, Count); 2] = [
            ("trireme_front_master_ready", "Whether a master is ready", |backend| {
                u64::from(backend.ready.load(Ordering::Relaxed))
            }),
            ("trireme_front_connections", "Connections that are open", |backend| {
                backend.connections.load(Ordering::Relaxed) as u64
            }),
        ];
        for (name, help, count) in gauges {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for backend in self.backends.read().iter() {
                let labels = [("master", backend.address.to_string())];
                ConstGauge::new(count(backend)).encode(family.encode_family(&labels)?)?;
            }
        }

        let name = "trireme_front_carried_connections";
        let help = "Connections carried so far";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for backend in self.backends.read().iter() {
            let labels = [("master", backend.address.to_string())];
            ConstCounter::new(backend.carried.load(Ordering::Relaxed))
                .encode(family.encode_family(&labels)?)?;
        }

        let name = "trireme_front_turned_away_connections";
        let help = "Connections that no master took";
        let turned_away = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        ConstCounter::new(self.turned_away.load(Ordering::Relaxed)).encode(turned_away)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn address(port: u16) -> Address {
        Address::new("localhost", port)
    }

    #[tokio::test]
    async fn masters_come_and_go_and_named_ones_stay() {
        let authority = trireme_pki::CertificateAuthority::generate().unwrap();
        let tls = trireme_pki::tls::anonymous_client(&authority.cert_pem).unwrap();
        let door = FrontDoor::new(vec![address(1)], tls);
        let check = |members: &[u16], expected: &[u16]| {
            door.set_masters(&members.iter().copied().map(address).collect::<Vec<_>>());
            let mut known: Vec<u16> = door.backends.read().iter().map(|b| b.address.port).collect();
            known.sort_unstable();
            assert_eq!(known, expected, "{members:?}");
        };
        check(&[1, 2, 3], &[1, 2, 3]);
        check(&[2, 4], &[1, 2, 4]);
        check(&[], &[1]);
    }

    /// A master that accepts connections, and answers only if it is well.
    async fn master(is_well: bool) -> Address {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = address(listener.local_addr().unwrap().port());
        tokio::spawn(async move {
            let mut open = Vec::new();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                if is_well {
                    tokio::spawn(async move {
                        let (mut from, mut to) = stream.split();
                        tokio::io::copy(&mut from, &mut to).await
                    });
                } else {
                    open.push(stream);
                }
            }
        });
        at
    }

    #[tokio::test]
    async fn a_client_gets_from_a_silent_master_to_one_that_answers() {
        let authority = trireme_pki::CertificateAuthority::generate().unwrap();
        let (paused, well) = (master(false).await, master(true).await);
        let door = FrontDoor::new(
            vec![paused.clone(), well.clone()],
            trireme_pki::tls::anonymous_client(&authority.cert_pem).unwrap(),
        );
        let backend =
            |at: &Address| door.backends.read().iter().find(|b| b.address == *at).unwrap().clone();
        // So that it comes first.
        backend(&paused).ready.store(true, Ordering::Relaxed);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let carried = tokio::spawn(forward(listener.accept().await.unwrap().0, door.clone()));
        client.write_all(b"hello").await.unwrap();
        let mut answer = [0; 5];
        client.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"hello");
        assert!(!backend(&paused).ready.load(Ordering::Relaxed));
        assert_eq!(backend(&well).carried.load(Ordering::Relaxed), 1);
        client.write_all(b"again").await.unwrap();
        client.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"again");
        drop(client);
        carried.await.unwrap();
        assert_eq!(backend(&well).connections.load(Ordering::Relaxed), 0);
        assert_eq!(backend(&paused).connections.load(Ordering::Relaxed), 0);
    }
}
