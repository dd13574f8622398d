//! The scheduler's state and its main loop.

mod binder;
mod events;
mod extenders;
mod failure;
mod gang;
mod resize;

use std::collections::BTreeMap;
use std::sync::Arc;

use panic_boundary::{Panic, Part, contain};

use crate::cache::{Cluster, Resource};
use crate::config::Config;
use crate::decisions::{Decisions, Gated, Outcome};
use crate::framework::{Cycle, PluginSet, Profile};
use crate::model::{ClassId, Pod, PodKey, PodReader};
use crate::plugins::gang_scheduling;
use crate::queue::{PodQueueDepths, Queue};

/// The most pod classes whose [`Cycle`] is kept. A controller works on up to 64 objects at once,
/// and this is twice that. Each cycle takes some 30 bytes a node.
const CYCLES_MAX: usize = 128;

/// The nodes with their pods, and the pods that wait for a node.
pub struct Scheduler {
    config: Arc<Config>,
    reader: PodReader,
    cluster: Cluster,
    queue: Queue,
    /// The prepared plugins of recent classes. A class is the pods that plugins cannot tell apart.
    cycles: BTreeMap<ClassId, Cycle>,
    binder: binder::Binder,
    /// The attempt that waits for extenders. No other pod is tried meanwhile.
    awaiting_extenders: Option<extenders::Pending>,
    /// Gathered for the next [`Scheduler::schedule`].
    decisions: Decisions,
    /// The pods that a plugin has panicked on in this attempt. The attempt first gives back what it
    /// has assumed.
    panicked: BTreeMap<PodKey, (Arc<Pod>, Panic)>,
    /// The revision of the last event.
    revision: raft_state::Revision,
    /// The steady clock at the last call.
    now_us: i64,
}

impl Scheduler {
    /// A scheduler that knows a snapshot. The seed breaks ties between nodes.
    pub fn new(snapshot: &raft_state::Snapshot, config: Arc<Config>, seed: u64) -> Self {
        let mut scheduler = Self {
            reader: PodReader::new(config.profiles.iter().map(|profile| &*profile.name), seed),
            cluster: Cluster::new(seed),
            queue: Queue::new(config.backoff),
            config,
            cycles: BTreeMap::new(),
            binder: binder::Binder::default(),
            awaiting_extenders: None,
            decisions: Decisions::default(),
            panicked: BTreeMap::new(),
            revision: snapshot.revision(),
            now_us: 0,
        };
        for resource in Resource::ALL {
            for entry in snapshot.range(resource.prefix().as_bytes(), None) {
                let is_deleted = false;
                scheduler.apply(entry, is_deleted);
            }
        }
        scheduler
    }

    /// Tries pods while `may_continue` says so. Timers run on the steady clock; the wall clock
    /// stamps objects.
    pub fn schedule(
        &mut self,
        steady_us: i64,
        wall_us: i64,
        mut may_continue: impl FnMut() -> bool,
    ) -> Decisions {
        self.now_us = steady_us;
        self.queue.advance(steady_us);

        let config = self.config.clone();
        while self.awaiting_extenders.is_none()
            && may_continue()
            && let Some(pod) = self.queue.pop()
        {
            self.contained(&pod, |this| {
                this.attempt(&pod, config.profile(&pod.class).expect("a queued pod has a profile"))
            });
        }

        self.pre_bind(wall_us);
        std::mem::take(&mut self.decisions)
    }

    /// Takes the outcome of a decision. Its consequences are among the decisions of the next
    /// [`Scheduler::schedule`].
    pub fn finish(&mut self, outcome: Outcome, steady_us: i64) {
        self.now_us = steady_us;
        match outcome {
            Outcome::Failed(pod, message) => self.abort(&pod, message),
            Outcome::NotEvicted(pod) => self.retry_preemption(&pod),
            Outcome::Written { id, revision, error } => self.binder.written(id, revision, error),
            Outcome::ExtendersAnswered(result) => self.resume_after_extenders(result),
        }
    }

    /// When [`Scheduler::schedule`] has work without an event or an outcome, by the steady clock;
    /// it may be in the past.
    pub fn next_wake(&self) -> Option<i64> {
        // No pod is tried while extenders are being asked.
        let of_queue =
            if self.awaiting_extenders.is_none() { self.queue.next_wake() } else { None };
        of_queue.into_iter().chain(self.binder.next_deadline()).min()
    }

    /// The number of pods in each part of the queue.
    pub fn depths(&self) -> PodQueueDepths {
        self.queue.depths()
    }

    /// Does work for a pod, and contains its panics. The pods that it panics on fail with an error,
    /// and so get a backoff and an event.
    fn contained(&mut self, pod: &Arc<Pod>, work: impl FnOnce(&mut Self)) {
        if let Err(panic) = contain(Part::Scheduler, || work(self)) {
            // The attempt of a gang has taken its members from the queue.
            let peers = pod.class.group.iter().flat_map(|group| self.queue.members(group));
            let mut stranded: Vec<_> =
                peers.filter(|peer| self.cluster.pod(&peer.key).is_none()).cloned().collect();
            stranded
                .retain(|peer| self.queue.entry(peer).is_some_and(|queued| queued.is_in_flight()));
            for pod in stranded.into_iter().chain([pod.clone()]) {
                self.panicked.insert(pod.key.clone(), (pod, panic.clone()));
            }
        }

        for (pod, panic) in std::mem::take(&mut self.panicked).into_values() {
            self.abort(&pod, format!("internal error: {panic}"));
        }
    }

    fn attempt(&mut self, pod: &Arc<Pod>, profile: &Profile) {
        if pod.is_resizing() {
            return self.attempt_resize(pod, profile);
        }
        if let Some(gating) = profile.gating_plugin(pod, &self.cluster) {
            return self.gate(pod, gating, profile);
        }
        if let Some(gang) = gang_scheduling::incomplete_gang(pod, &self.cluster)
            && profile.has(gang_scheduling::PLUGIN.name)
        {
            return self.attempt_gang(pod, &gang, profile);
        }

        self.with_cycle(pod, profile, |this, cycle| {
            let nodes = cycle.feasible(pod, &this.cluster);
            let awaits_extenders = this.call_extenders_for_nodes(pod, &nodes);
            if awaits_extenders {
                return;
            }
            let no_bonus = |_| 0;
            if let Some(node) = cycle.best(&nodes, no_bonus, &this.cluster) {
                let assumption = this.assume(pod, node, cycle);
                this.commit(assumption);
            } else {
                let diagnosis = cycle.diagnose(pod, &this.cluster);
                this.reject(pod, profile, cycle, &diagnosis, Some(diagnosis.plugins));
            }
        });
    }

    /// Holds a pod back, and reports that once for each plugin that does so.
    fn gate(&mut self, pod: &Arc<Pod>, gating: PluginSet, profile: &Profile) {
        let is_new = self.queue.gate(pod, gating);
        if is_new {
            let gated = profile.names(gating).map(|plugin| Gated { pod: pod.clone(), plugin });
            self.decisions.gated.extend(gated);
        }
    }

    /// Runs `work` with the up-to-date cycle of the pod's class, and keeps the cycle for the next
    /// pod. Returns `None` after a panic, which drops the cycle. Plugins only read the cache, and
    /// `work` calls them before it changes anything.
    fn with_cycle<T>(
        &mut self,
        pod: &Arc<Pod>,
        profile: &Profile,
        work: impl FnOnce(&mut Self, &mut Cycle) -> T,
    ) -> Option<T> {
        if self.panicked.contains_key(&pod.key) {
            return None;
        }

        let run = || {
            let kept =
                self.cycles.remove(&pod.class.id).and_then(|cycle| cycle.caught_up(&self.cluster));
            let mut cycle = kept.unwrap_or_else(|| Cycle::new(profile, pod, &self.cluster));
            (work(self, &mut cycle), cycle)
        };
        let outcome = match &pod.class.decoding_panic {
            Some(panic) => Err(panic.clone()),
            None => contain(Part::Scheduler, run),
        };
        let (result, cycle) = match outcome {
            Ok(done) => done,
            Err(panic) => {
                self.panicked.insert(pod.key.clone(), (pod.clone(), panic));
                return None;
            }
        };

        if cycle.is_reusable {
            if self.cycles.len() >= CYCLES_MAX
                && let Some((&stalest, _)) =
                    self.cycles.iter().min_by_key(|(_, cycle)| cycle.position())
            {
                self.cycles.remove(&stalest);
            }
            self.cycles.insert(pod.class.id, cycle);
        }
        Some(result)
    }
}
