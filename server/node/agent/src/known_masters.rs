//! The masters that a node has heard of, kept in a file: it finds the cluster after a restart when
//! those of `--api` are gone.

use std::path::{Path, PathBuf};

use api_kube::Client;
use trireme_pki::write_private;

/// In `--tls-dir`, beside the certificate that is good for these masters. One address a line.
const FILE: &str = "masters";

/// Their API addresses.
pub fn read(tls_dir: &Path) -> Vec<String> {
    std::fs::read_to_string(tls_dir.join(FILE))
        .unwrap_or_default()
        .lines()
        .map(str::to_owned)
        .collect()
}

/// Writes the file whenever the client learns of a change.
pub(crate) async fn record(client: Client, tls_dir: PathBuf) {
    let mut masters = client.fallbacks();
    loop {
        let known = masters.borrow_and_update().clone();
        if known != read(&tls_dir)
            && let Err(error) = write_private(&tls_dir.join(FILE), known.join("\n").as_bytes())
        {
            tracing::warn!("cannot save the addresses of the masters: {error:#}");
        }
        if masters.changed().await.is_err() {
            return;
        }
    }
}
