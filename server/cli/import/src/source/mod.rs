//! The sources of objects: a snapshot of etcd, and the API.

mod api;
mod encryption;
mod snapshot;

use anyhow::{Context, Result};
use trireme_pki::keyring::Keyring;

use crate::importer::{Importer, Sink};
use crate::options::{Options, Source};
use crate::report::Report;

/// Reads all objects, and hands their entries to `sink`. `keyring` encrypts Secrets.
pub(crate) async fn read<'a>(
    options: &'a Options,
    keyring: &'a Keyring,
    sink: Sink<'a>,
) -> Result<Report> {
    let mut importer = Importer::new(options, keyring, sink);
    match &options.source {
        Source::EtcdSnapshot { file, encryption_config } => {
            let keys = encryption::Keys::read(encryption_config.as_deref())?;
            snapshot::read(file, &keys, &mut importer)
                .with_context(|| file.display().to_string())?;
        }
        Source::Kubeconfig { file, context, server, revision } => {
            Box::pin(api::read(
                file,
                context.as_deref(),
                server.as_deref(),
                *revision,
                &mut importer,
            ))
            .await?;
        }
    }
    importer.finish()
}

/// Reads all objects, and keeps none.
pub(crate) async fn check(options: &Options) -> Result<Report> {
    read(options, &Keyring::generate()?, &mut |_| Ok(())).await
}
