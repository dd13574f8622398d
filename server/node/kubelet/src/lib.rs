//! The kubelet's job: runs the pods of one node through a container runtime (CRI).
//!
//! `trireme-pod-planner` decides; this crate speaks to the runtime, the kernel, the files and the
//! API. Each pod has a worker (`pods/worker.rs`) that observes, asks for the next step, and carries
//! it out. The runtime and the pods' directories hold all state, so the agent can be killed at any
//! instant.

mod cluster;
mod containerd;
mod context;
mod counters;
mod cri;
mod fence;
mod flags;
mod grpc;
mod host;
mod logs;
mod monitoring;
mod node;
mod pod_table;
mod pods;
mod registry;
mod resources;
mod server;
mod stats;
mod summary;
mod volumes;

use std::sync::Arc;

use anyhow::Result;
use futures::future::BoxFuture;
use tokio::task::JoinSet;

pub use context::{MasterDisk, Options};
pub use counters::LEASE_RENEWALS;
pub use fence::keep_watchdogs;
pub use fence::watchdog::run_if_called as run_watchdog;
pub use flags::Flags;
pub use host::machine::{default_address, hostname};
pub use host::preflight::machine_problems;
pub use host::program::is_installed;
pub use node::shutdown::Shutdown;
pub use registry::{CLUSTER_HOSTS_MARK, CLUSTER_LOGINS, Rewrite};
pub use server::{PortClient, PortStream, ServerTls};
pub use trireme_pod_planner::spec::image::{endpoint_of, registry_at};

use containerd::Containerd;
use context::Context;
use cri::Runtime;

/// A running node. Dropping it leaves the containers running.
pub struct Kubelet {
    context: Arc<Context>,
    _tasks: JoinSet<()>,
}

impl Kubelet {
    /// Starts the runtime where it is the agent's own, registers the node and runs its pods.
    ///
    /// # Errors
    /// When the port is taken, or runtime or cgroups cannot be used. That no master answers is no
    /// error.
    #[inline(never)] // Boxed, to be compiled in this crate alone.
    pub fn start(options: Options, tls: ServerTls) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let flags = &options.flags;
            let listener = server::listen(options.address, flags.kubelet_port).await?;
            flags.make_directories()?;

            let mut tasks = JoinSet::new();
            if flags.container_runtime_endpoint.is_none() {
                let containerd = Containerd::new(flags);
                containerd.start().await?;
                tasks.spawn(containerd.supervise());
            }
            let runtime = Runtime::connect(&flags.runtime_socket()).await?;
            let context = Arc::new(Context::new(options, runtime, &mut tasks)?);

            node::start(&context, &mut tasks)?;
            if context.flags.container_runtime_endpoint.is_none() {
                tasks.spawn(containerd::archives::keep_imported(context.clone()));
            }
            tasks.spawn(pods::run(context.clone()));
            tasks.spawn(server::serve(context.clone(), listener, tls));
            tasks.spawn(volumes::signing_key::follow(context.clone()));
            tasks.spawn(server::tunnel::run(context.clone()));
            if context.flags.healthz_port != 0 {
                tasks.spawn(server::healthz::serve(
                    (context.flags.healthz_bind_address, context.flags.healthz_port).into(),
                ));
            }
            Ok(Self { context, _tasks: tasks })
        })
    }

    /// Graceful node shutdown: ends all pods, the critical ones last, and reports that.
    pub async fn shut_down(&self, shutdown: Shutdown) {
        node::shutdown::end_pods(&self.context, shutdown).await;
    }
}

/// Checks that this machine can run containers, and runs no other node.
///
/// # Errors
/// Names all that is missing.
pub async fn check_machine(flags: &Flags) -> Result<()> {
    host::preflight::check(flags).await?;
    if flags.container_runtime_endpoint.is_none() {
        Containerd::new(flags).check_owner().await
    } else {
        Ok(())
    }
}

/// Removes what a stopped agent has left running: containers, mounts, cgroups and its containerd.
/// Images and data stay.
///
/// # Errors
/// When the runtime refuses, or a mount is busy.
pub async fn clean_up(flags: &Flags) -> Result<()> {
    let own = flags.container_runtime_endpoint.is_none().then(|| Containerd::new(flags));
    if let Some(containerd) = &own {
        containerd.start().await?;
    }
    let runtime = Runtime::connect(&flags.runtime_socket()).await?;
    for sandbox in runtime.sandboxes(None).await? {
        runtime.remove_sandbox(&sandbox.id).await?;
    }

    if let Some(containerd) = own {
        containerd.stop().await?;
    }
    fence::Fence::remove_all()?;
    host::mounts::unmount_below(&flags.pods_dir()).await?;
    context::cgroups(flags, &runtime).remove_all()
}
