//! A connection to one master, and the probe that receives its signs of life.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::liveness::Liveness;
use crate::channel::{Channel, Connector};
use crate::error::is_from_transport;

/// The health service that tells whether a master has a leader, and repeats that each second.
const LEADER: &str = "trireme.v1.Leader";

/// A connection, which closes when no call or stream uses it.
#[derive(Debug)]
pub(crate) struct Connection {
    /// The master's place in the list. It only counts up, and is wrapped around.
    pub(super) number: usize,
    pub(super) connector: Arc<Connector>,
    channel: Channel,
    liveness: Mutex<Liveness>,
    /// Whether the master is of a release that refuses repetitions which are not safe.
    checks_repetitions: AtomicBool,
    /// The number of the latest probe. An earlier one ends with its next sign.
    latest_probe: AtomicU64,
    probes: Mutex<JoinSet<()>>,
}

/// A sign of life, or the failure to get one.
pub(super) struct Sign {
    /// Whether the master answers and has a leader.
    pub(super) serves: bool,
    /// Only the first sign of a probe is an answer.
    pub(super) round_trip: Option<Duration>,
}

impl Connection {
    pub(super) fn new(number: usize, connector: Arc<Connector>) -> Arc<Self> {
        Arc::new(Self {
            number,
            channel: connector.connect(),
            connector,
            liveness: Mutex::default(),
            checks_repetitions: AtomicBool::new(false),
            latest_probe: AtomicU64::new(0),
            probes: Mutex::default(),
        })
    }

    pub(crate) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    pub(super) fn liveness(&self) -> MutexGuard<'_, Liveness> {
        self.liveness.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn checks_repetitions(&self) -> bool {
        self.checks_repetitions.load(Ordering::Relaxed)
    }

    /// Asks for a sign of life, and receives further ones for as long as a stream waits.
    pub(super) fn probe(self: &Arc<Self>, report: impl Fn(&Arc<Self>, Sign) + Send + 'static) {
        let probe = Probe {
            connection: Arc::downgrade(self),
            health: HealthClient::new(self.channel()),
            number: self.latest_probe.fetch_add(1, Ordering::Relaxed) + 1,
            asked_at: Some(Instant::now()),
            report,
        };
        let mut probes = self.probes.lock().unwrap_or_else(PoisonError::into_inner);
        while probes.try_join_next().is_some() {}
        probes.spawn(probe.run());
    }
}

struct Probe<R> {
    /// The connection owns the probe's task.
    connection: Weak<Connection>,
    health: HealthClient<Channel>,
    number: u64,
    /// `None` after the first sign.
    asked_at: Option<Instant>,
    report: R,
}

impl<R: Fn(&Arc<Connection>, Sign)> Probe<R> {
    async fn run(mut self) {
        let mut outcome = self.follow_leader().await;
        if outcome.as_ref().is_err_and(|status| status.code() == Code::NotFound) {
            outcome = self.check_readiness().await;
        }
        if let Err(status) = outcome {
            // A refusal, such as for lack of memory, shows that the master answers.
            let is_answer = !is_from_transport(&status) && status.code() != Code::Unavailable;
            self.asked_at = None;
            self.record(is_answer);
        }
    }

    async fn follow_leader(&mut self) -> Result<(), Status> {
        let request = HealthCheckRequest { service: LEADER.to_owned() };
        let mut signs = self.health.watch(request).await?.into_inner();
        if let Some(connection) = self.connection.upgrade() {
            connection.checks_repetitions.store(true, Ordering::Relaxed);
        }
        while let Some(sign) = signs.message().await? {
            if !self.record(sign.status() == ServingStatus::Serving) {
                return Ok(());
            }
        }
        Err(Status::unavailable("the master is stopping"))
    }

    /// A master of 0.6.0 tells only whether it is ready, and only when it is asked.
    async fn check_readiness(&mut self) -> Result<(), Status> {
        if let Some(connection) = self.connection.upgrade() {
            connection.checks_repetitions.store(false, Ordering::Relaxed);
            connection.liveness().record_answer(Instant::now());
        }
        self.asked_at = Some(Instant::now());
        let sign = self.health.check(HealthCheckRequest::default()).await?.into_inner();
        self.record(sign.status() == ServingStatus::Serving);
        Ok(())
    }

    /// Returns whether further signs are needed.
    fn record(&mut self, serves: bool) -> bool {
        let Some(connection) = self.connection.upgrade() else { return false };
        let round_trip = self.asked_at.take().map(|at| at.elapsed());
        (self.report)(&connection, Sign { serves, round_trip });
        let is_latest = connection.latest_probe.load(Ordering::Relaxed) == self.number;
        is_latest && connection.liveness().is_watched(Instant::now())
    }
}
