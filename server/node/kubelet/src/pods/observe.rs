//! Reads a pod's sandboxes and containers from the runtime. Details are asked for only when a state
//! has changed.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};

use anyhow::Result;
use api_types::core::{ContainerUser, Pod, ResourceRequirements, TerminationMessagePolicy};
use api_types::{View, typed};
use trireme_pod_planner::spec::{containers, limits, redaction};
use trireme_pod_planner::sync::{Health, Instance, Observed, Sandbox, State};

use super::config::{BACKOFF_ANNOTATION, IMAGE_ANNOTATION, RULES_LABEL};
use crate::cluster::uid;
use crate::context::Context;
use crate::cri::{self, ContainerState, SandboxState};
use crate::host::pod_dirs::PodDirs;
use crate::logs::{self, Reader, Selection};

/// Kubernetes' limits of a termination message: from its file, and from the log.
const MESSAGE_MAX_BYTES: u64 = 4096;
const LOG_MESSAGE_MAX_BYTES: usize = 2048;
const LOG_MESSAGE_MAX_LINES: u64 = 80;

/// Replaces the sandboxes and instances of `observed`.
pub async fn refresh(context: &Context, pod: &Pod, observed: &mut Observed) -> Result<()> {
    let mut sandboxes = Vec::new();
    for listed in context.runtime.sandboxes(Some(uid(pod))).await? {
        let ready = listed.state() == SandboxState::Ready;
        if !ready && observed.sandbox().is_some_and(|known| known.id == listed.id) {
            tracing::debug!(sandbox = listed.id, "the pod's sandbox has stopped");
        }
        let ips = match observed.sandbox().filter(|known| known.id == listed.id) {
            Some(known) => known.ips.clone(),
            None if !ready => Vec::new(),
            None if pod.spec().host_network() == Some(true) => vec![context.address.clone()],
            None => context.runtime.sandbox_ips(&listed.id).await?,
        };
        let mut sandbox = Sandbox {
            id: listed.id,
            attempt: listed.metadata.unwrap_or_default().attempt,
            ready,
            ips: Vec::new(),
            is_legacy: !listed.labels.contains_key(RULES_LABEL),
        };
        sandbox.set_ips(ips, &context.address);
        sandboxes.push(sandbox);
    }

    let mut instances = Vec::new();
    for listed in context.runtime.containers(Some(uid(pod))).await? {
        let known = observed.instances.iter().find(|known| known.id == listed.id);
        if let Some(known) = known
            && known.state == state(listed.state())
        {
            instances.push(known.clone());
        } else {
            let health = known.map(|known| known.health).unwrap_or_default();
            instances.push(inspect(context, pod, listed, health).await?);
        }
    }

    // By attempt, not by time: the clock may have jumped.
    sandboxes.sort_by_key(|sandbox| Reverse(sandbox.attempt));
    instances.sort_by_key(|instance| Reverse(instance.attempt));
    observed.sandboxes = sandboxes;
    observed.instances = instances;
    Ok(())
}

fn state(state: ContainerState) -> State {
    match state {
        ContainerState::Created => State::Created,
        ContainerState::Running => State::Running,
        ContainerState::Exited => State::Exited,
        ContainerState::Unknown => State::Unknown,
    }
}

async fn inspect(
    context: &Context,
    pod: &Pod,
    listed: cri::Container,
    health: Health,
) -> Result<Instance> {
    let mut status = context.runtime.container_status(&listed.id).await?;
    let dirs = context.dirs(pod);
    let cri::ContainerMetadata { name, attempt } = status.metadata.take().unwrap_or_default();

    // An agent was killed while it started this instance, which is not the container's failure. CRI
    // has no code for that.
    let interrupted = status.started_at == 0 && status.message.contains("context canceled");
    if status.started_at == 0
        && let Some(container) = containers::named(pod, &name)
    {
        status.message =
            redaction::runtime_message(container.spec, std::mem::take(&mut status.message));
    }

    let user = status.user.take().and_then(|user| user.linux).map(|user| {
        let cri::LinuxUser { uid, gid, supplemental_groups } = user;
        typed!(ContainerUser { linux: { uid, gid, supplemental_groups } })
    });
    let backoff_us =
        status.annotations.get(BACKOFF_ANNOTATION).and_then(|us| us.parse().ok()).unwrap_or(0);
    let resources_file = fs::read(dirs.resources(&name, attempt)).unwrap_or_default();
    let resources = api_json::from_slice(&resources_file)
        .ok()
        .map(ResourceRequirements::from_json)
        .filter(View::is_present);
    let inherited_limits = containers::named(pod, &name)
        .map(|container| limits::inherited_limits(pod, container.spec));
    let mut instance = Instance {
        id: listed.id,
        sandbox_id: listed.sandbox_id,
        state: if interrupted { State::Created } else { state(status.state()) },
        created_us: status.created_at / 1000,
        started_us: status.started_at / 1000,
        finished_us: status.finished_at / 1000,
        exit_code: status.exit_code,
        stop_signal: status.stop_signal().to_api(),
        reason: status.reason,
        message: status.message,
        image: status.annotations.remove(IMAGE_ANNOTATION).unwrap_or_default(),
        image_id: status.image_ref,
        user,
        backoff_us,
        resources,
        inherited_limits,
        name,
        attempt,
        health,
    };

    let log = dirs.log(&instance.name, attempt);
    let metadata = pod.metadata();
    let names = [metadata.name(), metadata.namespace(), &instance.name, &instance.id];
    // The log is linked here, so that the containers of an earlier agent get their links too.
    if instance.started_us > 0
        && let Err(error) = logs::link(&context.flags, &log, names)
    {
        tracing::warn!(%error, "cannot link {}", log.display());
    }

    if instance.state == State::Exited {
        tracing::debug!(
            container = instance.name,
            attempt,
            exit_code = instance.exit_code,
            reason = instance.reason,
            "a container has exited"
        );
        let own = termination_message(&dirs, pod, &instance).unwrap_or_default();
        if !instance.message.is_empty() && !own.is_empty() {
            instance.message += ": ";
        }
        instance.message += &String::from_utf8_lossy(&own);
    }
    Ok(instance)
}

fn termination_message(dirs: &PodDirs, pod: &Pod, ended: &Instance) -> io::Result<Vec<u8>> {
    let mut file = File::open(dirs.termination_message(&ended.name, ended.attempt))?;
    let mut message = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(MESSAGE_MAX_BYTES)))?;
    file.take(MESSAGE_MAX_BYTES).read_to_end(&mut message)?;

    let policy = containers::named(pod, &ended.name)
        .and_then(|container| container.spec.termination_message_policy());
    let from_log = policy == Some(TerminationMessagePolicy::FallbackToLogsOnError);
    if message.is_empty() && from_log && ended.exit_code != 0 {
        let selection =
            Selection { tail_lines: Some(LOG_MESSAGE_MAX_LINES), ..Selection::default() };
        let mut log = Reader::open(dirs.log(&ended.name, ended.attempt), selection)?;
        while let Some(text) = log.read()? {
            message.extend(text);
        }
        message.drain(..message.len().saturating_sub(LOG_MESSAGE_MAX_BYTES));
    }
    Ok(message)
}
