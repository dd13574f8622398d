//! The manager that ships, with its controllers and its scheduler, on a simulated member.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_state::store::{BoxFuture, Store};
use server_manager::{Options, Runtime};
use tokio::sync::watch;

use super::{AUTHORITY, api};
use crate::common::clock::{self, Clock};
use crate::common::tasks::{ProcessId, Spawner};

/// The runtime of a process in a model world: its tasks end with it, and wait while it is paused.
pub struct WorldRuntime {
    /// The process that the tasks belong to.
    pub process: ProcessId,
    /// The world's time.
    pub clock: Clock,
    /// Spawns the tasks.
    pub spawner: Spawner,
}

impl Runtime for WorldRuntime {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        self.spawner.spawn(self.process, future);
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(self.clock.sleep(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)))
    }

    fn now_us(&self) -> i64 {
        clock::wall_us()
    }

    fn now(&self) -> Instant {
        self.clock.instant(self.clock.now_us())
    }
}

/// The runtime of a process in a real world, which has a tokio runtime of its own.
pub struct TokioRuntime;

impl Runtime for TokioRuntime {
    fn spawn(&self, future: BoxFuture<'static, ()>) {
        tokio::spawn(future);
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn now_us(&self) -> i64 {
        clock::wall_us()
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }
}

/// Starts the manager over a member's store. It ends with its process.
pub fn start(store: Arc<dyn Store>, boot_id: u64, runtime: Arc<dyn Runtime>) {
    // Nothing else stops it.
    let (_, stop) = watch::channel(false);
    let options = Options {
        api: api(store.clone()),
        store,
        runtime: runtime.clone(),
        boot_id,
        ca_pem: AUTHORITY.to_owned(),
        controllers: Default::default(),
        nodes: Default::default(),
        scheduler: server_manager::SchedulerOptions::default(),
        metrics: Arc::default(),
    };
    runtime.spawn(Box::pin(server_manager::run(options, stop)));
}
