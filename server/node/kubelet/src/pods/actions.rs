//! Carries out the actions of a plan.

use std::fs;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use api_kinds::pod::requests::ResourceList;
use api_types::core::{Lifecycle, LifecycleHandler, Pod, PodStatus, ResourceRequirements};
use api_types::node::RuntimeClass;
use api_types::{Field, View};
use tokio::time::{Instant, sleep, timeout};
use trireme_pod_planner::policy::eviction::EVICTED;
use trireme_pod_planner::spec::containers::{self, Container, Role};
use trireme_pod_planner::spec::{limits, redaction};
use trireme_pod_planner::sync::{self, Action, Instance, Observed, Target, report};

use super::handlers::{HookEnd, Subject};
use super::{config, images};
use crate::cluster::uid;
use crate::context::Context;
use crate::counters;
use crate::host::clock::seconds;
use crate::host::files;
use crate::pod_table::PodHandle;
use crate::resources::{self, dra};
use crate::volumes::{self, Volumes};

/// The least time between a container's stop signal and SIGKILL, as with the kubelet.
const GRACE_MIN_S: i64 = 2;
/// `kubectl run -i` and `kubectl debug` attach to a running container and miss what it has printed,
/// but show the log of one that has ended. So such a container is reported as running only after
/// the time that the kubelet takes to notice it, in which short commands end.
const ATTACH_DELAY_S: i64 = 1;

/// What an action has changed that the runtime does not show.
pub enum Done {
    Plain,
    Mounted(Volumes),
    Resized {
        id: String,
        resources: Option<ResourceRequirements>,
        /// The limits that the instance has from its pod.
        inherited_limits: ResourceList,
    },
    VolumeResized {
        name: String,
        bytes: i64,
    },
    /// The id of an instance whose pre-stop hook has run.
    PreStopped(String),
    /// The id of an instance that the runtime has stopped.
    Stopped(String),
    Released,
}

/// Why an action failed.
pub struct Failed {
    pub reason: &'static str,
    pub message: String,
    pub warning: Warning,
}

/// What the event about a container that does not start says.
#[derive(Clone, Copy)]
pub enum Warning {
    /// The failure's own reason and message.
    Own,
    /// `Failed`, with the message.
    Message,
    /// `Failed`, with the reason: an earlier event has given the message.
    Reason,
    /// Nothing: the action has recorded its own event.
    Recorded,
}

impl Failed {
    /// Records the event of a failed action.
    pub fn record(&self, context: &Context, pod: &Pod, target: &Target) {
        let Self { reason, message, warning } = self;
        let Target::Container(name) = target else {
            return context.events.warning(pod, reason, message);
        };
        let events = context.events.of(pod, containers::named(pod, name));
        match warning {
            Warning::Recorded => {}
            Warning::Own => events.warning(reason, message),
            Warning::Reason => events.warning("Failed", &format!("Error: {reason}")),
            Warning::Message => events.warning("Failed", &format!("Error: {message}")),
        }
    }
}

/// Records the events of the containers that have begun to back off between two statuses.
pub fn record_backoffs(context: &Context, pod: &Pod, before: &PodStatus, after: &PodStatus) {
    for container in report::newly_waiting(pod, "CrashLoopBackOff", before, after) {
        let name = pod.metadata().name();
        let namespace = pod.metadata().namespace();
        let uid = pod.metadata().uid();
        let message = format!(
            "Back-off restarting failed container {} in pod {name}_{namespace}({uid})",
            container.name
        );
        context.events.of(pod, container).warning("BackOff", &message);
    }

    for container in report::newly_waiting(pod, "ImagePullBackOff", before, after) {
        let events = context.events.of(pod, container);
        events.normal("BackOff", &format!("Back-off pulling image {:?}", container.spec.image()));
        events.warning("Failed", "Error: ImagePullBackOff");
    }
}

/// Gives an error the reason that Kubernetes shows for it.
fn failed(reason: &'static str) -> impl Fn(anyhow::Error) -> Failed {
    failed_with(reason, Warning::Own)
}

/// As [`failed`], for a reason that only the container's status shows.
pub fn failed_with(reason: &'static str, warning: Warning) -> impl Fn(anyhow::Error) -> Failed {
    move |error| Failed { reason, message: format!("{error:#}"), warning }
}

/// Carries out one action, with the pod as it was when the action was planned.
pub struct Executor {
    pub context: Arc<Context>,
    pub handle: Arc<PodHandle>,
    pub pod: Pod,
    pub observed: Observed,
    pub volumes: Arc<Volumes>,
}

impl Executor {
    pub async fn execute(&self, action: Action) -> Result<Done, Failed> {
        match action {
            Action::Mount => {
                let set_up =
                    volumes::set_up(&self.context, &self.handle, self.observed.sandbox().is_some());
                let volumes = self.handle.unless_ending(Box::pin(set_up)).await;
                let volumes = volumes.transpose().map_err(failed("FailedMount"))?;
                return Ok(volumes.map_or(Done::Plain, Done::Mounted));
            }
            Action::RunSandbox { attempt } => {
                let prepared = Box::pin(dra::prepare(&self.context, &self.pod)).await;
                let prepared = prepared.context("Failed to prepare dynamic resources");
                prepared.map_err(failed("FailedPrepareDynamicResources"))?;

                let outcome = self.run_sandbox(attempt).await;
                counters::sandbox_start(&self.pod, outcome.is_err());
                outcome.map_err(failed("FailedCreatePodSandBox"))?
            }
            Action::Start { name, attempt, backoff_us } => {
                let outcome = Box::pin(self.start(&name, attempt, backoff_us)).await;
                if let Some(Container { role, .. }) = containers::named(&self.pod, &name) {
                    let reason = outcome.as_ref().err().map(|failure| failure.reason);
                    counters::container_start(&self.pod, role, reason);
                }
                outcome?
            }
            Action::PreStop(id) => {
                tokio::select! {
                    () = self.pre_stop(self.container(&id), &id) => {}
                    () = self.handle.grace_ended() => {}
                }
                return Ok(Done::PreStopped(id));
            }
            Action::Stop { id, grace_s, why, .. } => {
                self.stop(self.container(&id), &id, grace_s, &why).await?;
                return Ok(Done::Stopped(id));
            }
            Action::Resize(id) => return self.resize(id).await.map_err(failed("ResizeError")),
            Action::ResizeVolume { name, bytes } => {
                self.volumes.resize(&name, bytes).await.map_err(failed("ResizeError"))?;
                return Ok(Done::VolumeResized { name, bytes });
            }
            Action::Remove(id) => self.remove(&id).await.map_err(failed("FailedKillPod"))?,
            Action::RemoveSandbox(id) => {
                self.context.runtime.remove_sandbox(&id).await.map_err(failed("FailedKillPod"))?
            }
            Action::Release => return self.release().await.map_err(failed("FailedKillPod")),
        }
        Ok(Done::Plain)
    }

    async fn run_sandbox(&self, attempt: u32) -> Result<()> {
        let context = &self.context;
        let spec = self.pod.spec();
        if !self.observed.sandboxes.is_empty() {
            context.events.normal(
                &self.pod,
                "SandboxChanged",
                "Pod sandbox changed, it will be killed and re-created.",
            );
        }
        self.stop_sandboxes().await?;

        if spec.host_network() != Some(true)
            && let Some(problem) = context.runtime.problem().await?
        {
            bail!("network is not ready: {problem}");
        }
        let class = match spec.runtime_class_name() {
            "" => RuntimeClass::default(),
            name => RuntimeClass::from_json(
                context.client.get(&format!("/apis/node.k8s.io/v1/runtimeclasses/{name}")).await?,
            ),
        };

        fs::create_dir_all(context.dirs(&self.pod).logs)?;
        let (_, warnings) = config::resolver(context, &self.pod);
        for warning in warnings {
            context.events.warning(&self.pod, "DNSConfigForming", &warning);
        }

        let config = config::sandbox(context, &self.pod, attempt)?;
        context
            .runtime
            .run_sandbox(config, class.handler().to_owned())
            .await
            .context("Failed to create pod sandbox")
    }

    async fn start(&self, name: &str, attempt: u32, backoff_us: i64) -> Result<(), Failed> {
        let Self { context, pod, observed, volumes, handle } = self;
        let Some(container) = containers::named(pod, name) else { return Ok(()) };
        let Some(sandbox) = observed.sandbox() else { return Ok(()) };

        let prepare = Box::pin(async {
            volumes.prepare_directories(context, pod).await.map_err(failed("FailedMount"))?;
            let images = images::ensure_all(context, pod, container).await?;
            let instance = config::NewInstance {
                context,
                pod,
                container,
                observed,
                sandbox,
                volumes,
                images,
                attempt,
                backoff_us,
            };
            instance
                .request()
                .await
                .map_err(failed_with("CreateContainerConfigError", Warning::Message))
        });
        let Some(request) = handle.unless_ending(prepare).await.transpose()? else {
            tracing::debug!(container = name, "not starting the container: the pod is ending");
            return Ok(());
        };

        let refused = |reason| {
            move |error: anyhow::Error| Failed {
                reason,
                message: redaction::runtime_message(container.spec, format!("{error:#}")),
                warning: Warning::Message,
            }
        };
        let id = context
            .runtime
            .create_container(request)
            .await
            .map_err(refused("CreateContainerError"))?;
        context.events.of(pod, container).normal("Created", "Container created");

        context.runtime.start_container(&id).await.map_err(refused(report::RUN_ERROR))?;
        context.events.of(pod, container).normal("Started", "Container started");
        context.containers_changed.notify_one();
        Box::pin(self.complete_start(container, &id)).await
    }

    /// Runs the post-start hook of a new instance, and stops the instance if the hook fails.
    async fn complete_start(&self, container: Container<'_>, id: &str) -> Result<(), Failed> {
        // The delay also holds up the next container, so an ordinary one has it only as the last.
        let last = self.pod.spec().containers().iter().last().map(|last| last.name());
        let awaits_attach = container.role == Role::Ephemeral
            || container.spec.stdin_once() == Some(true)
            || (container.spec.stdin() == Some(true) && last == Some(container.name));
        let attach_delay = async {
            if awaits_attach {
                sleep(seconds(ATTACH_DELAY_S)).await;
            }
        };
        let hook = self.hook(container, id, Lifecycle::POST_START);
        let both = self.handle.unless_ending(futures::future::join(hook, attach_delay));
        let Some((Err(error), ())) = both.await else { return Ok(()) };

        // The hook's output may hold secrets, and events are often sent to other systems.
        let events = self.context.events.of(&self.pod, container);
        events.warning("FailedPostStartHook", "PostStartHook failed");
        let grace_s = sync::grace_s(&self.pod, &self.observed);
        self.stop(Some(container), id, grace_s, "FailedPostStartHook").await?;
        Err(failed_with(report::POST_START_ERROR, Warning::Recorded)(error))
    }

    async fn hook(
        &self,
        container: Container<'_>,
        id: &str,
        name: Field<Lifecycle, LifecycleHandler>,
    ) -> Result<()> {
        let Some(handler) = container.spec.lifecycle().get(name).present() else { return Ok(()) };
        let subject =
            Subject { runtime: &self.context.runtime, container, id, ip: self.observed.ip() };
        let end = Box::pin(subject.run_hook(handler))
            .await
            .with_context(|| format!("{name} hook of container {} failed", container.name))
            .inspect_err(|error| tracing::info!(error = format!("{error:#}"), "a hook failed"))?;

        if end == HookEnd::WithoutTls {
            let message = format!(
                "The {name} hook of container {} asks for HTTPS, but was answered only over HTTP",
                container.name
            );
            self.context.events.warning(&self.pod, "LifecycleHTTPFallback", &message);
        }
        Ok(())
    }

    /// Stops an instance. A later deletion of the pod may cut the grace period short.
    async fn stop(
        &self,
        container: Option<Container<'_>>,
        id: &str,
        grace_s: i64,
        why: &str,
    ) -> Result<(), Failed> {
        self.context.events.of(&self.pod, container).normal("Killing", why);

        let overdue = async {
            self.handle.grace_ended().await;
            sleep(seconds(GRACE_MIN_S + 1)).await;
        };
        let outcome = tokio::select! {
            outcome = self.stop_gracefully(container, id, grace_s) => outcome,
            () = overdue => self.context.runtime.stop_container(id, 0).await,
        };
        outcome.map_err(failed("FailedKillPod"))
    }

    async fn pre_stop(&self, container: Option<Container<'_>>, id: &str) {
        if let Some(container) = container
            && self.hook(container, id, Lifecycle::PRE_STOP).await.is_err()
        {
            let events = self.context.events.of(&self.pod, container);
            events.warning("FailedPreStopHook", "PreStopHook failed");
        }
    }

    async fn stop_gracefully(
        &self,
        container: Option<Container<'_>>,
        id: &str,
        grace_s: i64,
    ) -> Result<()> {
        let begun = Instant::now();
        if grace_s > 0 && !self.observed.pre_stopped.contains(id) {
            let _ = timeout(seconds(grace_s), self.pre_stop(container, id)).await;
        }
        let left_s = grace_s - begun.elapsed().as_secs() as i64;
        self.context.runtime.stop_container(id, left_s.max(GRACE_MIN_S)).await
    }

    async fn resize(&self, id: String) -> Result<Done> {
        let Instance { name, attempt, .. } = self.instance(&id)?;
        let spec =
            containers::named(&self.pod, name).context("the container is not in the spec")?.spec;
        let resources = config::container_resources(&self.context, &self.pod, &self.observed, spec);

        // With cgroup v2, a limit below the usage would make the kernel kill the container.
        let stats = self.context.runtime.stats().await?;
        let used = stats.get(&id).map_or(0, |stats| stats.working_set_bytes());
        let limit = resources.memory_limit_in_bytes;
        ensure!(
            limit == 0 || used < limit,
            "attempting to set container {name:?} memory limit ({limit}) below current usage ({used})"
        );

        self.context.runtime.resize_container(&id, resources).await?;
        files::replace(
            &self.context.dirs(&self.pod).resources(name, *attempt),
            spec.resources().json().to_string(),
        )?;
        Ok(Done::Resized {
            id,
            resources: spec.resources().present().cloned(),
            inherited_limits: limits::inherited_limits(&self.pod, spec),
        })
    }

    async fn remove(&self, id: &str) -> Result<()> {
        self.context.remove_instance(&self.pod, self.instance(id)?).await
    }

    async fn release(&self) -> Result<Done> {
        let context = &self.context;
        let uid = uid(&self.pod);
        self.stop_sandboxes().await?;
        context.fence.release(uid)?;
        resources::release(context, uid);

        // The volumes are torn down even if a DRA driver fails to unprepare a claim.
        let unprepared = Box::pin(dra::unprepare(context, uid)).await;
        volumes::tear_down(context, &self.pod).await.and(unprepared)?;

        // An evicted pod's logs and writable layers may be what has filled the disk.
        if self.observed.kill.as_ref().is_some_and(|kill| kill.reason == EVICTED) {
            for instance in
                self.observed.instances.iter().filter(|instance| !instance.sandbox_id.is_empty())
            {
                self.remove(&instance.id).await?;
            }
        }

        context.cgroups.remove_pod(uid)?;
        config::user_namespace::release(&context.dirs(&self.pod).root)?;
        context.sources.release(uid);
        context.allocations.lock().remove(uid);
        Ok(Done::Released)
    }

    /// Also stops the sandboxes that are not ready: they may still hold an address.
    async fn stop_sandboxes(&self) -> Result<()> {
        for sandbox in &self.observed.sandboxes {
            self.context.runtime.stop_sandbox(&sandbox.id).await?;
        }
        Ok(())
    }

    fn container(&self, id: &str) -> Option<Container<'_>> {
        containers::named(&self.pod, &self.instance(id).ok()?.name)
    }

    fn instance(&self, id: &str) -> Result<&Instance> {
        self.observed
            .instances
            .iter()
            .find(|instance| instance.id == id)
            .context("the container is not known")
    }
}
