//! Imports image archives. The machine's programs decompress them, because containerd 1.6 does not.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::flags::Flags;
use crate::host::{files, program};

/// Each program, and the endings of its files.
const DECOMPRESSORS: [(&str, &[&str]); 5] = [
    ("gzip", &[".tar.gz", ".tgz"]),
    ("zstd", &[".tar.zst", ".tzst"]),
    ("xz", &[".tar.xz", ".txz"]),
    ("bzip2", &[".tar.bz2", ".tbz"]),
    ("lz4", &[".tar.lz4"]),
];

pub async fn import(flags: &Flags, archive: &Path) -> Result<()> {
    let name = files::name(archive).to_lowercase();
    let mut ctr = program::ctr(flags);
    ctr.args(["images", "import"]);
    if name.ends_with(".tar") {
        return program::run(ctr.arg(archive)).await;
    }
    let found = DECOMPRESSORS.into_iter().find(|(_, endings)| endings.iter().any(|ending| name.ends_with(ending)));
    let (decompressor, _) =
        found.context("the name must end in .tar, .tar.gz, .tar.zst, .tar.xz, .tar.bz2 or .tar.lz4")?;
    ensure!(program::is_installed(decompressor), "install the program {decompressor}, then touch the file");
    let mut command = Command::new(decompressor);
    let mut child = command.arg("-dc").stdin(File::open(archive)?).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let content = child.stdout.take().context("the decompressor has no output")?.into_owned_fd()?;
    program::run(ctr.arg("-").stdin(content)).await
}
