//! The control loop of an epoch: applies events to the controllers and the scheduler, and runs
//! their decisions as tasks.

use std::sync::Arc;
use std::time::Duration;

use api_rest::bootstrap;
use api_rest::loopback::Caller;
use panic_boundary::{Part, contain_future};
use raft_state::store::{Cursor, Member};
use tokio::sync::mpsc;
use tracing::Instrument;
use trireme_controllers::Runner;
use trireme_controllers::runner::Explanation;
use trireme_scheduler::Scheduler;

use super::bootstrap_controller::{BootstrapController, resolved_members};
use super::completion::Completion;
use super::executor::Executor;
use super::informer::Informer;
use super::scheduling::Scheduling;
use super::{Options, claim_repair, plan_execution};

/// The most events in one batch.
const EVENTS_MAX: usize = 1024;
/// How often orphaned claims are released: the interval of kube-apiserver's repair loops for
/// Service addresses and ports.
const CLAIM_REPAIR_INTERVAL: Duration = Duration::from_secs(180);

/// How long after any activity the loop updates the queue metrics and checks the members for
/// changes.
const METRICS_INTERVAL: Duration = Duration::from_millis(500);

/// The longest sleep. An object can set a timer to any time, even one that overflows an `Instant`.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// Creates the default objects, and brings the informer up to the start of the epoch. Returns the
/// members that those objects name, or the reason why the epoch ends.
pub(super) async fn prepare(
    options: &Options,
    executor: &Executor,
    informer: &mut Informer,
) -> Result<Vec<Member>, &'static str> {
    let members = resolved_members(options);
    let caller = Caller { trusted: true, ..executor.caller("trireme-manager") };
    let ensure = Box::pin(bootstrap::ensure(&options.api, &caller, &members));
    // After a panic the epoch goes on: the next one would meet the same object.
    if let Ok(Err(status)) = contain_future(Part::Controller, ensure).await {
        tracing::warn!(error = status.message, "the objects of every cluster could not be created");
        return Err("bootstrap failed");
    }

    let snapshot = options.store.snapshot();
    if snapshot.epoch() != executor.epoch {
        return Err("another member opened a newer epoch");
    }
    informer.catch_up(options, snapshot.revision()).await;
    Ok(members)
}

/// Runs until the epoch ends, and returns the reason.
pub(super) async fn run(
    options: &Options,
    executor: Arc<Executor>,
    runner: &mut Runner,
    scheduler: Scheduler,
    cursor: Option<Box<dyn Cursor>>,
    members: Vec<Member>,
) -> &'static str {
    let runtime = &options.runtime;
    let Some(mut cursor) = cursor else { return "the snapshot was compacted" };
    let mut bootstrap_controller = BootstrapController::new(options, &executor, members);
    let mut timers_request = runtime.timers_request();
    let (completions, mut inbox) = mpsc::unbounded_channel();
    let mut scheduling = Scheduling::new(scheduler, options, &executor, &completions);
    let mut claim_timer = runtime.sleep(Duration::ZERO);
    let mut metrics_timer = runtime.sleep(Duration::ZERO);
    let mut status = options.store.status();
    // True from the firing of the metrics timer until the next activity, which starts it again.
    let mut is_idle = false;

    loop {
        scheduling.run();
        spawn_plans(options, &executor, runner, &completions);

        let sleep = time_until_work(&executor, runner, &scheduling);
        let mut fetched = None;
        tokio::select! {
            // Completions come before events: under a constant stream of events, plans would stay
            // in flight for ever.
            biased;
            () = &mut claim_timer => {
                let repair = claim_repair::release_orphaned_claims(options.clone(), executor.clone());
                runtime.spawn(Box::pin(async { drop(contain_future(Part::Controller, repair).await) }));
                claim_timer = runtime.sleep(CLAIM_REPAIR_INTERVAL);
            }
            () = &mut metrics_timer, if !is_idle => {
                options.metrics.queues(runner.depths(), scheduling.scheduler.depths());
                bootstrap_controller.check_members(options);
                runtime.check_at_rest(&|| runner.missed_work(executor.moment()));
                is_idle = true;
                continue;
            }
            reply = &mut timers_request => {
                // An error: the other master no longer waits.
                let _ = reply.send(runner.timer_ages(executor.moment().steady_us));
                timers_request = runtime.timers_request();
            }
            Ok(()) = status.changed(), if is_idle => {}
            Some(completion) = inbox.recv() => {
                let mut next = Some(completion);
                while let Some(completion) = next {
                    match completion {
                        Completion::Plan(row, key, result) => {
                            runner.done(row, key, result, executor.moment().steady_us);
                        }
                        Completion::Scheduler(outcome) => {
                            scheduling.scheduler.finish(outcome, executor.moment().steady_us);
                        }
                        Completion::PodsSettled(pods) => scheduling.settled(pods),
                        Completion::EpochEnded(reason) => return reason,
                    }
                    next = inbox.try_recv().ok();
                }
            }
            batch = cursor.next(EVENTS_MAX) => fetched = Some(batch),
            () = runtime.sleep(sleep) => {}
        }

        // The view catches up before the next plans. Otherwise: it falls behind the watch cache,
        // its plans fail, and each of their completions cancels its read from disk. Meanwhile it
        // keeps a second generation of the store in memory.
        let latest = options.store.snapshot().revision();
        while fetched.is_some() || runner.view().revision() < latest {
            let batch = match fetched.take() {
                Some(batch) => batch,
                None => cursor.next(EVENTS_MAX).await,
            };
            let Ok(batch) = batch else { return "the watch ended" };
            for event in &batch.events {
                runner.on_event(event);
                scheduling.on_event(event);
                bootstrap_controller.on_change(&event.entry.key);
            }
            runner.advance(batch.progress, options.store.snapshot());
        }

        if is_idle {
            is_idle = false;
            metrics_timer = runtime.sleep(METRICS_INTERVAL);
        }
    }
}

/// Runs the controllers, and spawns a task for each plan that has requests to send.
fn spawn_plans(
    options: &Options,
    executor: &Arc<Executor>,
    runner: &mut Runner,
    completions: &mpsc::UnboundedSender<Completion>,
) {
    let runtime = &options.runtime;
    loop {
        let start = runtime.now();
        let next = runner.next(executor.moment());
        options.metrics.plan_made(runtime.now().duration_since(start));

        for Explanation { controller, key, reason } in runner.explanations() {
            tracing::debug!(controller, namespace = key.namespace, object = key.name, "{reason}");
        }

        let Some(plan) = next else { break };
        let span = tracing::info_span!(
            target: "trireme_span",
            "reconcile",
            controller = plan.controller.name,
            namespace = plan.key.namespace,
            object = plan.key.name,
        );
        let execution = plan_execution::execute_plan(executor.clone(), plan, completions.clone());
        runtime.spawn(Box::pin(execution.instrument(span)));
    }
}

/// How long the loop may sleep if no event or completion arrives.
fn time_until_work(executor: &Executor, runner: &Runner, scheduling: &Scheduling) -> Duration {
    // A busy runner is due at once.
    let runner_due_us = runner.is_busy().then(|| executor.moment().steady_us);
    let wakes_us = [runner.next_timer_us(), scheduling.next_wake(), runner_due_us];
    let Some(wake_us) = wakes_us.into_iter().flatten().min() else { return SLEEP_MAX };

    let left_us = u64::try_from(wake_us.saturating_sub(executor.moment().steady_us)).unwrap_or(0);
    Duration::from_micros(left_us).clamp(Duration::from_millis(1), SLEEP_MAX)
}
