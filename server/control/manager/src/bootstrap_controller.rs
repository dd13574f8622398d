//! The controller of the objects that every cluster has: restores them after a change, and updates
//! the endpoints of the `kubernetes` Service when members join, leave or move.

use std::sync::Arc;
use std::time::Duration;

use api_rest::loopback::Caller;
use api_rest::{Status, bootstrap};
use panic_boundary::{Part, contain_future};
use raft_state::store::Member;
use tokio::sync::watch;

use super::Options;
use super::executor::Executor;

/// The retry interval after an error: the same as in kube-apiserver's reconciler of these
/// objects.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The pause between two repairs: another client may keep changing the same object.
const REPAIR_PAUSE: Duration = Duration::from_secs(1);

/// The control loop's handle: it wakes the task, which ends when this is dropped.
pub(super) struct BootstrapController {
    /// Prefixes of the storage keys of these objects.
    key_prefixes: Vec<String>,
    members: Vec<Member>,
    wake: watch::Sender<()>,
}

impl BootstrapController {
    /// Starts the task. `members` are those that the objects already reflect.
    pub(super) fn new(options: &Options, executor: &Arc<Executor>, members: Vec<Member>) -> Self {
        let (wake, wakes) = watch::channel(());
        if bootstrap::is_unfinished(&options.api) {
            wake.send_replace(());
        }
        options.runtime.spawn(Box::pin(run(options.clone(), executor.clone(), wakes)));
        Self { key_prefixes: bootstrap::kept(&options.api), members, wake }
    }

    /// Wakes the task if a changed key is one of these objects.
    pub(super) fn on_change(&self, key: &[u8]) {
        if self.key_prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes())) {
            self.wake.send_replace(());
        }
    }

    /// Wakes the task if the members have changed.
    pub(super) fn check_members(&mut self, options: &Options) {
        let members = resolved_members(options);
        if members != self.members {
            self.members = members;
            self.wake.send_replace(());
        }
    }
}

/// The members whose IP address is known, with that address.
pub(super) fn resolved_members(options: &Options) -> Vec<Member> {
    let members = options.store.status().borrow().members.clone();
    members.into_iter().filter_map(|member| options.runtime.resolve(member)).collect()
}

async fn run(options: Options, executor: Arc<Executor>, mut wakes: watch::Receiver<()>) {
    while wakes.changed().await.is_ok() {
        loop {
            let members = resolved_members(&options);
            let caller = Caller { trusted: true, ..executor.caller("trireme-manager") };
            let restore = Box::pin(bootstrap::keep(&options.api, &caller, &members));
            let status = match contain_future(Part::Controller, restore).await {
                Ok(Ok(_)) => break,
                Ok(Err(status)) => status,
                Err(panic) => Status::internal(panic.to_string()),
            };

            tracing::debug!(error = status.message, "cannot restore the default objects yet");
            tokio::select! {
                biased;
                changed = wakes.changed() => if changed.is_err() { return },
                () = options.runtime.sleep(RETRY_INTERVAL) => {}
            }
        }
        options.runtime.sleep(REPAIR_PAUSE).await;
    }
}
