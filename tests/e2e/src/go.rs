//! Programs in Go that tests compile.

use std::path::Path;
use std::process::Command;

use tests_skip::{lacks, skip};

/// The `go` command in a module's directory. It keeps to the installed toolchain.
fn go(module: &Path) -> Command {
    let mut command = Command::new("go");
    command.current_dir(module).env("GOTOOLCHAIN", "local");
    command
}

/// Compiles a package of a module into `program`. False, and a skip, where Go is missing or too
/// old, or cannot download the dependencies.
///
/// # Panics
/// When the package does not compile.
#[must_use]
pub fn build(module: &Path, package: &str, program: &Path) -> bool {
    if lacks(&["go"]) {
        return false;
    }
    let download = go(module).args(["mod", "download"]).output().expect("go runs");
    if !download.status.success() {
        skip(format_args!("go mod download: {}", String::from_utf8_lossy(&download.stderr)));
        return false;
    }
    let built = go(module)
        .args(["build", "-mod=readonly", "-buildvcs=false", "-o"])
        .arg(program)
        .arg(package)
        .output();
    let built = built.expect("go runs");
    assert!(
        built.status.success(),
        "{}: {}",
        module.display(),
        String::from_utf8_lossy(&built.stderr)
    );
    true
}
