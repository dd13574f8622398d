//! A running round: the cluster, and everything that is recorded of it. Nemeses and workloads act
//! on it.

pub mod etcd;
pub mod kubernetes;
pub mod service;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use serde_json::Value;
use tokio::sync::watch;

use crate::cluster::Cluster;
use crate::common::faults::FaultLog;
use crate::common::history::{Call, End, Recorder};
use crate::common::random::seeded;
use crate::common::samples::Samples;
use crate::common::stalls::StallRecorder;
use crate::common::timeline::Timeline;

/// The namespace that workloads use.
pub const NAMESPACE: &str = "chaos";
/// The namespace of the workload `history`. A list of the past reads every name that its collection
/// has had, and the other workloads make thousands a minute.
pub const HISTORY_NAMESPACE: &str = "history";

/// Where speed is not judged, limits are this many times as long: minutes, which only a hang
/// reaches.
const LIMIT_FACTOR: u32 = 10;

/// A running round.
pub struct Round {
    /// The cluster under test.
    pub cluster: Cluster,
    /// Records calls.
    pub recorder: Recorder,
    /// Records requests.
    pub samples: Samples,
    /// Records faults.
    pub faults: FaultLog,
    /// Records which master leads.
    pub timeline: Timeline,
    /// Masters that exited by themselves: when, which, how.
    pub exits: Mutex<Vec<(Duration, usize, String)>>,
    /// Held during each fault of the network, and while a restored disk needs its witnesses.
    pub network: tokio::sync::Mutex<()>,
    /// What each majority must serve; `None` where a user's command is the judge.
    pub probe: Option<service::Probe>,
    /// Records when this machine did not run the test.
    pub stalls: Arc<StallRecorder>,
    /// The revision at which the workloads' namespace was created.
    pub first_revision: u64,
    /// The seed of all random numbers.
    pub seed: u64,
    /// Whether only safety and outcomes are judged, so that no verdict depends on the speed of this
    /// machine.
    pub ignores_speed: bool,
    /// Becomes true when clients have to end.
    pub stop: watch::Receiver<bool>,
}

impl Round {
    /// A round that begins now, and that a user's program judges.
    pub fn without_checks(cluster: Cluster, seed: u64, stop: watch::Receiver<bool>) -> Self {
        Self {
            cluster,
            recorder: Recorder::new(Instant::now()),
            samples: Default::default(),
            faults: Default::default(),
            timeline: Default::default(),
            exits: Default::default(),
            network: Default::default(),
            probe: None,
            stalls: Arc::default(),
            first_revision: 0,
            seed,
            ignores_speed: false,
            stop,
        }
    }

    /// The random numbers of one client: the same for the same seed and name.
    pub fn random(&self, name: &str) -> StdRng {
        seeded(self.seed, name)
    }

    /// How long to wait for an outcome that is due within `limit`.
    pub fn limit(&self, limit: Duration) -> Duration {
        if self.ignores_speed { limit * LIMIT_FACTOR } else { limit }
    }

    /// Records whether a property holds that a nemesis checks during its fault.
    pub async fn expect(
        &self,
        property: &'static str,
        check: impl Future<Output = anyhow::Result<()>>,
    ) {
        self.expect_of("expectations", property, Box::pin(check)).await;
    }

    /// As [`Self::expect`], for the checker of this name.
    pub async fn expect_of(
        &self,
        checker: &'static str,
        property: &'static str,
        check: impl Future<Output = anyhow::Result<()>>,
    ) {
        let process = self.recorder.process();
        let call = Call {
            process,
            workload: checker,
            f: property,
            key: String::new(),
            input: Value::Null,
            master: 0,
        };
        let ticket = self.recorder.invoke(call);
        let end =
            check.await.map_or_else(|why| End::Fail(format!("{why:#}")), |()| End::Ok(Value::Null));
        self.recorder.complete(ticket, end);
    }

    /// Whether clients have to end.
    pub fn is_over(&self) -> bool {
        *self.stop.borrow()
    }

    /// Waits, but not beyond the end of the round.
    pub async fn pause(&self, length: Duration) {
        let mut stop = self.stop.clone();
        let _ = tokio::time::timeout(length, stop.wait_for(|stop| *stop)).await;
    }
}
