//! The worker of one pod: observes, asks `trireme-pod-planner` for the next actions, starts them as
//! tasks, and reports.
//!
//! A panic fails one round or one action. The pod's containers and probes go on, and the next round
//! observes everything again.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use anyhow::Result;
use api_types::View;
use api_types::core::{Pod, PodPhase, PodStatus};
use api_types::meta::ObjectMeta;
use panic_boundary::{Backoff, EVENT_REASON, Part, contain, contain_future, restarting};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument, Span};
use trireme_pod_planner::spec::containers;
use trireme_pod_planner::spec::limits::{Amounts, Limits};
use trireme_pod_planner::sync::{
    self, Action, Failure, Fencing, Kill, Observed, State, Target, report, resize,
};

use super::actions::{Done, Executor, Failed, Warning, record_backoffs};
use super::prober::Probers;
use super::{admission, fencing, observe, status_writer};
use crate::cluster::uid;
use crate::context::Context;
use crate::counters::{self, POD_STARTS, POD_WORK, REJECTIONS};
use crate::host::cgroups::BURSTABLE;
use crate::host::clock::{now_us, sleep_until};
use crate::host::{files, mounts};
use crate::pod_table::{PodHandle, Report};
use crate::volumes::Volumes;
use crate::{cri, logs};

/// The pause between attempts while the runtime does not answer or a resize waits for room.
const RETRY_US: i64 = 1_000_000;

pub struct Worker {
    context: Arc<Context>,
    handle: Arc<PodHandle>,
    /// The pod, with the resources that the node has granted.
    pod: Pod,
    observed: Observed,
    status: PodStatus,
    volumes: Arc<Volumes>,
    probers: Probers,
    /// With the static CPU policy: the CPUs that each running instance was last given, by id.
    cpusets: BTreeMap<String, String>,
    tasks: JoinSet<(Target, Result<Done, Failed>)>,
    /// What the pod's cgroup was last given.
    limits: Option<Limits>,
    /// When the node got the pod, until it runs. `None` for one that an earlier agent has started.
    pending_since: Option<Instant>,
    resize_pending: Option<(&'static str, String)>,
    /// Whether a resize was granted, and is not yet reported as completed.
    is_resizing: bool,
}

impl Worker {
    /// Adds a pod to the node's table. A pod that an earlier agent admitted gets its resources
    /// here, before any new pod is admitted.
    pub fn register(context: Arc<Context>, handle: Arc<PodHandle>) -> Self {
        let desired = handle.pod();
        let observed = Observed::default();
        let status = desired.status().clone();
        let granted = contain(Part::Pod, || {
            let pod = resize::in_force(&desired, &status);
            if status.start_time().is_present() && !sync::is_ending(&pod, &observed) {
                context.allocations.lock().insert(&pod);
            }
            pod
        });
        let pod = granted.unwrap_or(desired);
        context.pods.insert(uid(&pod), handle.clone());

        let pending_since = (!status.start_time().is_present()).then(Instant::now);
        Self {
            context,
            handle,
            pod,
            observed,
            status,
            volumes: Arc::default(),
            probers: Probers::default(),
            cpusets: BTreeMap::new(),
            tasks: JoinSet::new(),
            limits: None,
            pending_since,
            resize_pending: None,
            is_resizing: false,
        }
    }

    /// The span in which the worker runs. An orphan may have only a UID.
    pub fn span(&self) -> Span {
        let namespace = self.pod.metadata().namespace();
        let name = self.pod.metadata().name();
        tracing::info_span!(target: "trireme_span", "pod", namespace, object = name, uid = uid(&self.pod))
    }

    /// Runs until the pod is removed and nothing is left of it.
    pub async fn run(mut self) {
        let context = self.context.clone();
        let handle = self.handle.clone();
        tokio::select! {
            () = self.reconcile() => context.pods.remove(uid(&self.pod)),
            never = restarting(Part::Pod, sleep, || status_writer::run(&context.client, &handle)) => match never {},
        }
    }

    async fn reconcile(&mut self) {
        let mut desired = self.handle.desired.subscribe();
        if let Err(panic) = contain_future(Part::Pod, Box::pin(self.admit())).await {
            self.handle.end(Kill::rejection("UnexpectedAdmissionError", panic));
        }

        let mut backoff = Backoff::default();
        let mut is_stripped = false;
        loop {
            let pod = desired.borrow_and_update().clone();
            let pod = if is_stripped { stripped(&pod) } else { pod };
            let again_at_us = match contain_future(Part::Pod, Box::pin(self.round(pod))).await {
                Ok(Ok(ControlFlow::Break(()))) => return,
                Ok(Ok(ControlFlow::Continue(again_at_us))) => again_at_us,
                Ok(Err(error)) => {
                    tracing::warn!(error = format!("{error:#}"), "cannot sync the pod");
                    Some(now_us() + RETRY_US)
                }
                Err(panic) => {
                    let message = format!("The node has set the pod aside and will retry: {panic}");
                    self.context.events.warning(&self.handle.pod(), EVENT_REASON, &message);
                    let is_deleted = |pod: &Pod| {
                        !is_stripped && pod.metadata().deletion_timestamp().is_present()
                    };
                    if timeout(backoff.next_pause(), desired.wait_for(is_deleted)).await.is_ok() {
                        self.pod = stripped(&self.handle.pod());
                        is_stripped = true;
                    }
                    continue;
                }
            };

            tokio::select! {
                Some(Ok((target, outcome))) = self.tasks.join_next() => self.finish(target, outcome),
                _ = desired.changed() => {}
                () = self.handle.wake.notified() => {}
                () = sleep_until(again_at_us) => {}
            }
        }
    }

    /// Continues with the time at which the next round is due, until nothing is left of the pod.
    async fn round(&mut self, pod: Pod) -> Result<ControlFlow<(), Option<i64>>> {
        let begun = Instant::now();
        let again_at_us = Box::pin(self.sync(pod)).await?;
        POD_WORK.observe(["sync"], begun.elapsed());

        if self.observed.released && self.handle.is_removed() {
            return Box::pin(self.erase()).await.map(ControlFlow::Break);
        }
        Box::pin(self.apply_cpusets()).await?;
        Ok(ControlFlow::Continue(again_at_us))
    }

    /// Moves running containers to their CPUs: the shared ones change with each pod that has
    /// exclusive ones.
    async fn apply_cpusets(&mut self) -> Result<()> {
        let running: Vec<_> =
            self.observed.instances.iter().filter(|it| it.state == State::Running).collect();
        self.cpusets.retain(|id, _| running.iter().any(|instance| instance.id == *id));
        for instance in running {
            let Some((cpus, _)) =
                self.context.resources.ledger().cpuset(uid(&self.pod), &instance.name)
            else {
                break;
            };
            if self.cpusets.get(&instance.id) != Some(&cpus) {
                let resources =
                    cri::Resources { cpuset_cpus: cpus.clone(), ..cri::Resources::default() };
                self.context.runtime.resize_container(&instance.id, resources).await?;
                self.cpusets.insert(instance.id.clone(), cpus);
            }
        }
        Ok(())
    }

    /// Fences a pod that asks for it. Takes a new pod or rejects it, after earlier pods of the same
    /// name have ended.
    async fn admit(&mut self) {
        let mut desired = self.handle.desired.subscribe();
        self.observed.fencing = tokio::select! {
            biased;
            answer = fencing::begin(&self.context, &self.pod) => answer,
            _ = desired.wait_for(|pod| pod.metadata().deletion_timestamp().is_present()) => None,
        };
        if self.status.start_time().is_present() || sync::is_ending(&self.pod, &self.observed) {
            return;
        }

        let context = &self.context;
        let metadata = self.pod.metadata();
        for earlier in context.pods.named(metadata.namespace(), metadata.name()) {
            if earlier.is_removed() && !self.handle.is_removed() {
                tracing::debug!(
                    earlier = uid(&earlier.pod()),
                    "not starting the pod until an earlier pod of the same name has stopped"
                );
                earlier.stopped().await;
            }
        }

        if context.node_state.borrow().shutting_down {
            return self.handle.end(Kill::rejection("NodeShutdown", "the node is shutting down."));
        }
        if let Err(rejection) = admission::admit(context, &self.pod).await {
            tracing::debug!(reason = rejection.reason, "rejecting the pod: {}", rejection.message);
            // Users name extended resources, so a label for each would make unbounded series.
            let is_extended =
                rejection.reason.contains('/') || rejection.reason.starts_with("OutOfhugepages");
            let label = if is_extended { "OutOfExtendedResources" } else { &rejection.reason };
            REJECTIONS.add([label], 1);
            self.handle.end(rejection);
        }
    }

    /// One round. Returns when the next is due, if nothing happens before.
    async fn sync(&mut self, pod: Pod) -> Result<Option<i64>> {
        // An instance that is seen for the first time was started with the pod's previous version,
        // perhaps by an earlier agent. So observe before accepting the new version.
        observe::refresh(&self.context, &self.pod, &mut self.observed).await?;
        self.accept(pod);
        self.observed.recall(&self.pod, &self.status);

        let now_us = now_us();
        self.observed.suspend_grace_s = self.handle.suspend_grace_s.get().copied();
        let expiry_us = self.check_lease(now_us);
        let deadline_us = self.notice_end(now_us);
        self.probers.update(&self.context, &self.handle, &mut self.observed, &self.status);
        if let Err(error) = self.apply_limits() {
            self.observed.fail(
                Target::Pod,
                "FailedCreatePodContainer",
                format!("{error:#}"),
                now_us,
            );
        }

        let plan = sync::step(&self.pod, &self.observed, now_us);
        for action in plan.actions {
            self.begin(action);
        }

        self.report(now_us);
        if self.is_resizing && resize::in_progress(&self.pod, &self.observed).is_none() {
            self.context.events.normal(
                &self.pod,
                "ResizeCompleted",
                &resize::event_message("completed", &self.pod, ""),
            );
            self.is_resizing = false;
        }

        let shown = |failure: &Failure| failure.at_us + report::ERROR_SHOWN_US;
        let times = [
            plan.again_at_us,
            expiry_us,
            deadline_us,
            self.resize_pending.as_ref().map(|_| now_us + RETRY_US),
        ];
        Ok(times
            .into_iter()
            .flatten()
            .chain(self.observed.failures.values().map(shown))
            .filter(|at_us| *at_us > now_us)
            .min())
    }

    /// Takes a version of the pod. A resize that the node has no room for is left out.
    fn accept(&mut self, mut pod: Pod) {
        let context = &self.context;
        let was_pending = self.resize_pending.take();
        if resize::is_requested(&self.pod, &pod) && !sync::is_ending(&pod, &self.observed) {
            if let Err((state, why)) = admission::resize(context, &self.pod, &pod) {
                if was_pending.is_none_or(|(before, _)| before != state) {
                    let message = resize::event_message(state, &pod, &why);
                    context.events.warning(&pod, &format!("Resize{state}"), &message);
                }
                self.resize_pending = Some((state, why));
                pod = resize::undone(&pod, &self.pod);
            } else {
                context.events.normal(
                    &pod,
                    "ResizeStarted",
                    &resize::event_message("started", &pod, ""),
                );
                self.is_resizing = true;
            }
        } else if was_pending.is_some() {
            context.allocations.lock().withdraw_resize(uid(&pod));
        }

        if pod.spec() != self.pod.spec() {
            self.observed.failures.clear();
        }
        // An ephemeral container may mount a volume that no other does.
        self.observed.mounted &= self.volumes.suffice(&pod);
        self.pod = pod;
    }

    /// Ends a fenced pod whose lease has expired. Returns when it will, unless it is renewed.
    fn check_lease(&self, now_us: i64) -> Option<i64> {
        if self.observed.fencing != Some(Fencing::Promised)
            || self.observed.ending_since_us.is_some()
        {
            return None;
        }

        let left_us = self.context.fence.left_us(uid(&self.pod));
        if left_us.is_none() {
            self.handle.end(sync::fencing::expired(sync::fencing::failover(&self.pod)?));
        }
        Some(now_us + left_us?)
    }

    /// Records that the pod begins to end. Returns its `activeDeadlineSeconds` as a time.
    fn notice_end(&mut self, now_us: i64) -> Option<i64> {
        let deadline_us = self
            .status
            .start_time()
            .us()
            .and_then(|start_us| sync::active_deadline_us(&self.pod, start_us));
        if deadline_us.is_some_and(|at_us| at_us <= now_us) {
            self.handle.end(Kill::deadline_exceeded());
        }

        if let Some(kill) = self.handle.kill.get()
            && !sync::is_ending(&self.pod, &self.observed)
        {
            if *kill == Kill::deadline_exceeded() {
                self.context.events.normal(&self.pod, &kill.reason, &kill.message);
            } else {
                self.context.events.warning(&self.pod, &kill.reason, &kill.message);
            }
            self.observed.kill = Some(kill.clone());
        }

        if self.observed.ending_since_us.is_none() && sync::is_ending(&self.pod, &self.observed) {
            self.log_end();
            self.observed.ending_since_us = Some(now_us);
            self.observed.failures.clear();
        }
        deadline_us
    }

    fn log_end(&self) {
        let cause = if let Some(kill) = &self.observed.kill {
            &kill.reason
        } else if self.pod.metadata().deletion_timestamp().is_present() {
            "it is deleted"
        } else {
            "it has finished"
        };
        let grace_s = sync::grace_s(&self.pod, &self.observed);
        tracing::debug!(grace_s, "ending the pod: {cause}");
    }

    /// Writes the pod's cgroup. It grows before its containers do, and shrinks after them.
    fn apply_limits(&mut self) -> Result<()> {
        let mut limits = self.observed.pod_limits(&self.pod);
        if self.context.resources.ledger().has_cpus(uid(&self.pod)) {
            limits.cpu_quota_us = None;
        }
        if resize::in_progress(&self.pod, &self.observed).is_some() {
            let in_force = resize::in_force(&self.pod, &self.status);
            limits = limits.widened(&self.observed.pod_limits(&in_force));
        }
        limits.tasks = Some(self.context.flags.pod_max_pids).filter(|tasks| *tasks > 0);

        if self.observed.ending_since_us.is_none() && self.limits.as_ref() != Some(&limits) {
            let burstable = self.context.allocations.lock().burstable();
            self.context.cgroups.apply(BURSTABLE, &Limits::new(&burstable, &Amounts::new()))?;
            self.context.cgroups.apply_to_pod(&self.pod, limits.clone())?;
            self.limits = Some(limits);
        }
        Ok(())
    }

    /// Logs an action with the facts that the planner has based it on.
    fn log_action(&self, action: &Action) {
        match action {
            Action::Start { name, attempt, .. } => match self.observed.history(name).next() {
                None => tracing::debug!(container = name, "starting a container"),
                Some(last) => tracing::debug!(
                    container = name,
                    attempt,
                    last_exit_code = last.exit_code,
                    last_reason = last.reason,
                    was_stopped_for_restart = self.observed.replaced.contains(&last.id),
                    "restarting a container"
                ),
            },
            Action::Stop { id, grace_s, why, replace } => tracing::debug!(
                id,
                grace_s,
                replace,
                has_sandbox = self.observed.sandbox().is_some(),
                is_pod_ending = self.observed.ending_since_us.is_some(),
                "stopping a container: {why}"
            ),
            Action::Mount
            | Action::RunSandbox { .. }
            | Action::PreStop(_)
            | Action::Resize(_)
            | Action::ResizeVolume { .. }
            | Action::Remove(_)
            | Action::RemoveSandbox(_)
            | Action::Release => tracing::debug!(?action, "beginning an action"),
        }
    }

    fn begin(&mut self, action: Action) {
        self.log_action(&action);
        match &action {
            Action::Start { name, .. } => self.observed.starting = Some(name.clone()),
            Action::Stop { id, replace: true, .. } => {
                self.observed.replaced.insert(id.clone());
            }
            // Ends the updates of volumes that are about to go.
            Action::Release => self.volumes = Arc::default(),
            _ => {}
        }
        self.observed.busy.insert(action.target());

        let executor = Executor {
            context: self.context.clone(),
            handle: self.handle.clone(),
            pod: self.pod.clone(),
            observed: self.observed.clone(),
            volumes: self.volumes.clone(),
        };
        let creates =
            matches!(action, Action::Mount | Action::RunSandbox { .. } | Action::Start { .. });
        let task = async move {
            let begun = Instant::now();
            let target = action.target();
            let outcome = contain_future(Part::Pod, Box::pin(executor.execute(action))).await;
            if creates {
                POD_WORK.observe(["create"], begun.elapsed());
            }
            let outcome = outcome.unwrap_or_else(|panic| {
                let message = panic.to_string();
                Err(Failed { reason: EVENT_REASON, message, warning: Warning::Message })
            });
            (target, outcome)
        };
        self.tasks.spawn(task.in_current_span());
    }

    fn finish(&mut self, target: Target, outcome: Result<Done, Failed>) {
        self.observed.busy.remove(&target);
        if matches!(target, Target::Container(_)) {
            self.observed.starting = None;
        }

        match outcome {
            Ok(Done::Plain) => {}
            Ok(Done::Mounted(volumes)) => {
                self.observed.memory_volumes.clone_from(&volumes.in_memory);
                self.volumes = Arc::new(volumes);
                self.observed.mounted = true;
            }
            Ok(Done::Resized { id, resources, inherited_limits }) => {
                if let Some(instance) =
                    self.observed.instances.iter_mut().find(|instance| instance.id == id)
                {
                    instance.resources = resources;
                    instance.inherited_limits = Some(inherited_limits);
                }
            }
            Ok(Done::VolumeResized { name, bytes }) => {
                self.observed.memory_volumes.entry(name).and_modify(|it| it.size_bytes = bytes);
            }
            Ok(Done::Released) => self.observed.released = true,
            Ok(Done::PreStopped(id)) => drop(self.observed.pre_stopped.insert(id)),
            Ok(Done::Stopped(id)) => {
                if let Some(Failure { reason, message, .. }) =
                    self.observed.confirm_stop(id, now_us())
                {
                    self.context.events.warning(&self.pod, reason, message);
                }
                return;
            }
            Err(failed) => {
                tracing::debug!(?target, reason = failed.reason, "an action has failed");
                failed.record(&self.context, &self.pod, &target);
                return self.observed.fail(target, failed.reason, failed.message, now_us());
            }
        }
        self.observed.failures.remove(&target);
    }

    fn report(&mut self, now_us: i64) {
        let context = report::Context {
            previous: &self.status,
            host_ip: &self.context.address,
            runtime: &self.context.runtime.version.runtime_name,
            resize_pending: self.resize_pending.as_ref(),
            now_us,
        };
        let mut status = report::status(&self.pod, &self.observed, context);
        self.context.resources.ledger().add_health(&self.pod, &mut status);

        self.log_waiting(&status);
        record_backoffs(&self.context, &self.pod, &self.status, &status);
        for (container, end) in report::newly_ended(&self.pod, &self.status, &status) {
            counters::container_end(container.role, end);
        }
        let has_started = matches!(status.phase(), Some(PodPhase::Running | PodPhase::Succeeded));
        if has_started && let Some(since) = self.pending_since.take() {
            POD_STARTS.observe([], since.elapsed());
        }

        self.status = status.clone();
        let grace_ends_us = self
            .observed
            .ending_since_us
            .map(|since_us| since_us + sync::grace_s(&self.pod, &self.observed) * 1_000_000);
        self.handle.report.send_replace(Arc::new(Report {
            observed: self.observed.clone(),
            status: Some(status),
            grace_ends_us,
        }));
    }

    /// Logs each container whose reason for waiting is new in this status.
    fn log_waiting(&self, status: &PodStatus) {
        for container in containers::all(&self.pod) {
            let reason_in = |status| {
                container.status(status).map_or("", |entry| entry.state().waiting().reason())
            };
            let reason = reason_in(status);
            if !reason.is_empty() && reason != reason_in(&self.status) {
                tracing::debug!(container = container.name, reason, "a container is waiting");
            }
        }
    }

    /// Removes containers, logs and, last, the directory by which another agent would find the pod.
    async fn erase(&self) -> Result<()> {
        for sandbox in &self.observed.sandboxes {
            self.context.runtime.remove_sandbox(&sandbox.id).await?;
        }

        // An orphan may be known only by its UID.
        let suffix = format!("_{}", uid(&self.pod));
        for directory in files::list(&self.context.flags.pod_logs_dir)
            .iter()
            .filter(|directory| files::name(directory).ends_with(&suffix))
        {
            logs::remove_directory(&self.context.flags, directory)?;
        }
        mounts::remove_tree(self.context.dirs(&self.pod).root).await
    }
}

/// A deleted pod without its spec, as an orphan is known: so a pod that the worker panics on can
/// still be stopped and removed.
fn stripped(pod: &Pod) -> Pod {
    let mut stripped = Pod::default();
    for field in [
        ObjectMeta::NAMESPACE.untyped(),
        ObjectMeta::NAME.untyped(),
        ObjectMeta::UID.untyped(),
        ObjectMeta::DELETION_TIMESTAMP.untyped(),
        ObjectMeta::DELETION_GRACE_PERIOD_SECONDS.untyped(),
    ] {
        stripped.metadata_mut().copy_from(pod.metadata(), field);
    }
    stripped
}
