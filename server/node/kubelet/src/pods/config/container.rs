//! The configuration of a container's next instance.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Error, Result};
use api_types::View;
use api_types::core::{FileKeySelector, Lifecycle, Pod, SupplementalGroupsPolicy};
use trireme_pod_planner::spec::containers::Container;
use trireme_pod_planner::spec::downward::Downward;
use trireme_pod_planner::spec::env::{self, Environment};
use trireme_pod_planner::spec::redaction;
use trireme_pod_planner::sync::{Observed, Sandbox, grace_s};

use super::{container_resources, labels, sandbox, security, user_namespace};
use crate::context::Context;
use crate::cri::{
    ContainerConfig, ContainerMetadata, CreateContainerRequest, Feature, Image, ImageSpec,
    KeyValue, LinuxContainer, SecurityProfile, Signal,
};
use crate::host::files;
use crate::host::pod_dirs::PodDirs;
use crate::resources;
use crate::volumes::{Volumes, subpath};

/// Annotations in which the runtime keeps what the next agent must know of an instance.
pub const IMAGE_ANNOTATION: &str = "trireme.io/image";
pub const BACKOFF_ANNOTATION: &str = "trireme.io/backoff-us";

/// The images that a container needs.
#[derive(Default)]
pub struct Images {
    pub root: Image,
    /// The image of each image volume, by the volume's name.
    pub volumes: BTreeMap<String, ImageSpec>,
}

pub struct NewInstance<'a> {
    pub context: &'a Context,
    pub pod: &'a Pod,
    pub container: Container<'a>,
    pub observed: &'a Observed,
    pub sandbox: &'a Sandbox,
    pub volumes: &'a Volumes,
    pub images: Images,
    pub attempt: u32,
    pub backoff_us: i64,
}

impl NewInstance<'_> {
    /// Prepares the instance's files, and returns the request that creates it.
    pub async fn request(&self) -> Result<CreateContainerRequest> {
        let Self { context, pod, container: Container { name, spec, .. }, attempt, .. } = *self;
        let dirs = context.dirs(pod);
        let own_env = self.environment().await?;
        let mut edits = Box::pin(resources::edits(context, pod, self.container)).await?;
        let env: Environment = edits.envs.drain().chain(own_env).collect();
        redaction::check_environment(&env).map_err(Error::msg)?;

        fs::create_dir_all(dirs.instance(name, attempt))?;
        // containerd would create this directory, but CRI-O does not.
        fs::create_dir_all(dirs.logs.join(name))?;
        files::replace(&dirs.resources(name, attempt), spec.resources().json().to_string())?;
        let mounts = self.mounts(&env).await?;

        let expanded = |words| env::expand(words, &env).map_err(Error::msg);
        let mut security = security::of_container(
            pod,
            spec,
            &self.images.root,
            self.target()?,
            &context.flags.root_dir,
        )?;

        for group in self.volumes.groups.iter().map(|group| i64::from(*group)) {
            if !security.supplemental_groups.contains(&group) {
                security.supplemental_groups.push(group);
            }
        }
        if context.flags.seccomp_default && security::lacks_seccomp_profile(pod, spec) {
            security.seccomp = Some(SecurityProfile::default());
        }
        let users = user_namespace::of_pod(context, pod)?;
        security.namespaces.get_or_insert_default().users.clone_from(&users);
        if pod.spec().security_context().supplemental_groups_policy()
            == Some(SupplementalGroupsPolicy::Strict)
        {
            context.runtime.require(Feature::StrictGroups, "supplementalGroupsPolicy: Strict")?;
        }

        let mut config = ContainerConfig {
            metadata: Some(ContainerMetadata { name: name.to_owned(), attempt }),
            image: Some(ImageSpec::new(&self.images.root.id, spec.image())),
            command: expanded(spec.command())?,
            args: expanded(spec.args())?,
            working_dir: spec.working_dir().to_owned(),
            envs: env.into_iter().map(|(key, value)| KeyValue { key, value }).collect(),
            mounts,
            devices: self.devices()?,
            labels: labels(pod)
                .into_iter()
                .chain([("io.kubernetes.container.name".into(), name.into())])
                .collect(),
            annotations: [
                (IMAGE_ANNOTATION.into(), spec.image().into()),
                (BACKOFF_ANNOTATION.into(), self.backoff_us.to_string()),
                // The kubelet sets these two. CRI-O gives systemd the grace period as the time that
                // the container has to stop.
                ("io.kubernetes.container.restartCount".into(), attempt.to_string()),
                (
                    "io.kubernetes.pod.terminationGracePeriod".into(),
                    grace_s(pod, self.observed).to_string(),
                ),
            ]
            .into(),
            log_path: PodDirs::log_name(name, attempt),
            stdin: spec.stdin() == Some(true),
            stdin_once: spec.stdin_once() == Some(true),
            tty: spec.tty() == Some(true),
            linux: Some(LinuxContainer {
                resources: Some(container_resources(context, pod, self.observed, spec)),
                security: Some(security),
            }),
            stop_signal: self.stop_signal()?.into(),
            cdi_devices: Vec::new(),
        };
        self.add_devices(&mut config, edits)?;

        if let Some(users) = users {
            // The owners of mounted files stay as they are, whichever ids the pod gets.
            for mount in &mut config.mounts {
                mount.uid_mappings = users.uids.clone();
                mount.gid_mappings = users.gids.clone();
            }
        }

        let sandbox_config = Some(sandbox(context, pod, self.sandbox.attempt)?);
        Ok(CreateContainerRequest {
            sandbox_id: self.sandbox.id.clone(),
            config: Some(config),
            sandbox_config,
        })
    }

    async fn environment(&self) -> Result<Environment> {
        let Self { context, pod, container, .. } = *self;
        let sources =
            context.sources.subscribe(pod, env::references(container.spec)).read().await?;
        let services = context.services.linked_to(pod).await;
        let downward = Downward {
            pod,
            pod_ips: &self.sandbox.ips,
            host_ip: &context.address,
            allocatable: &context.allocatable(),
        };
        let read_file = |file: &FileKeySelector| {
            subpath::read(&self.volumes.by_name.get(file.volume_name())?.path, file.path())
        };
        env::build(container.spec, &downward, &sources, &services, read_file).map_err(Error::msg)
    }

    /// The id of the instance whose processes an ephemeral container sees.
    fn target(&self) -> Result<Option<&str>> {
        let Some(name) = self.container.target_name() else {
            return Ok(None);
        };
        let latest = self.observed.history(name).next();
        let latest = latest.with_context(|| format!("unable to find target container {name}"))?;
        Ok(Some(&latest.id))
    }

    fn stop_signal(&self) -> Result<Signal> {
        let Some(name) = self.container.spec.lifecycle().text(Lifecycle::STOP_SIGNAL) else {
            return Ok(Signal::RuntimeDefault);
        };
        self.context.runtime.require(Feature::StopSignals, "lifecycle.stopSignal")?;
        Signal::from_api(name)
            .with_context(|| format!("the stop signal {name} is not supported on this node"))
    }
}
