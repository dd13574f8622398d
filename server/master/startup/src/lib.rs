//! The wiring of a master: its flags, the store, its ports, and the manager while it leads.
//!
//! `preparation.rs` turns the flags into [`Options`], and `serve.rs` runs a master with them. This
//! crate runs at the start and at the stop. What runs for every request is in `server/common/https`
//! and `server/master/ports`.

mod access;
mod admission;
mod args;
mod audit_file;
mod authorization;
pub mod etcd_member;
mod exit;
mod features;
mod identity;
mod isolated;
mod kubeconfig_client;
mod machine_duties;
mod manager;
mod network;
mod nodes;
mod options;
mod preparation;
mod readiness;
mod reloader;
mod request_signer;
mod router;
mod scheduler_config;
mod serve;
mod tasks;
mod tokens;
mod webhook_config;

use anyhow::Result;
use futures::future::{BoxFuture, LocalBoxFuture};
use tokio::sync::watch;
use trireme_process::shutdown;

pub use self::admission::Admission;
pub use self::args::Args;
pub use self::args::declarations::{CLUSTER_SCOPE, ClusterSetting, MACHINE_SCOPE};
pub use self::exit::Removed;
pub use self::features::Features;
pub use self::identity::member_list::read_members as listed_members;
pub use self::isolated::Isolated;
pub use self::kubeconfig_client::KubeconfigClient;
pub use self::network::Args as NetworkArgs;
pub use self::options::{Keys, KubernetesOptions, Mode, Options, Ports};

use self::identity::member_list::MemberList;

/// Runs `trireme server`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        if let Some(address) = identity::clone::missing_address(&args.tls_dir, &args.peer_address())
        {
            anyhow::bail!(
                "this master was installed at {address}, which this machine does not have. If its address has changed, run \
                 `trireme install --address NEW`. A clone of a master must not run"
            );
        }

        let directory = args.member_list_dir().to_owned();
        let is_installed =
            args.tls_dir.with_file_name(trireme_backup::recovery::INSTALLATION).exists();
        let cluster_id = args.cluster_id.clone();

        // Joining can wait forever, and a container's first process ignores signals that it does
        // not handle.
        let mut stop = shutdown::on_signal()?;
        let mut options = tokio::select! {
            options = prepare(args) => options?,
            () = shutdown::requested(&mut stop) => return Ok(()),
        };
        let member_list =
            MemberList::open(&directory, is_installed, cluster_id, &mut options.node)?;
        Box::pin(serve::serve(options, Some(member_list), stop)).await
    })
}

/// Checks the flags and the files that they name, without a start.
///
/// # Errors
/// Names all that is wrong with them.
pub fn check(args: &Args) -> Result<()> {
    preparation::check(args)
}

/// Checks the flags, reads the files that they name, and binds the ports.
pub fn prepare(args: Args) -> LocalBoxFuture<'static, Result<Options>> {
    Box::pin(preparation::prepare(args))
}

/// Runs a master until `stop` turns true or the cluster removes it. Then it hands leadership over,
/// and answers the requests that it has.
pub fn start(options: Options, stop: watch::Receiver<bool>) -> BoxFuture<'static, Result<()>> {
    Box::pin(serve::serve(options, None, stop))
}
