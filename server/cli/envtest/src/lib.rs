//! Trireme under the names `kube-apiserver` and `etcd`, as controller-runtime's envtest and similar
//! hosts start them.
//!
//! `kube-apiserver` is a master that is its cluster's only member. `etcd` stores nothing: it
//! answers health checks, and tells the master which data directory the host has chosen.
//! `docs/start/envtest.md` is the manual.

mod api_server;
mod assets;
mod credentials;
mod etcd;
mod flags;
mod master_flags;
mod no_sync;
mod stock_flags;

use std::ffi::OsString;
use std::path::Path;

use anyhow::Result;
use futures::future::LocalBoxFuture;

pub use self::assets::{Args, make_assets};
pub use self::flags::Flags;
pub use self::no_sync::skip_syncs;

/// The program that a command line starts, if its first word is one of the two names. An `etcd` is
/// envtest's only beside Trireme's `kube-apiserver`.
pub fn program(line: &[OsString]) -> Option<LocalBoxFuture<'static, Result<()>>> {
    let (name, words) = line.split_first()?;
    let flags = || Flags::parse(words);
    match Path::new(name).file_name()?.to_str()? {
        api_server::NAME => Some(with_flags(flags(), api_server::run)),
        etcd::NAME if assets::has_api_server_beside(Path::new(name)) => {
            Some(with_flags(flags(), etcd::run))
        }
        _ => None,
    }
}

fn with_flags(
    flags: Result<Flags>,
    run: impl AsyncFnOnce(Flags) -> Result<()> + 'static,
) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move { run(flags?).await })
}
