//! How the binary is linked.

use std::env;
use std::process::{Command, Stdio};

/// The first glibc that loads packed relocations.
const GLIBC_WITH_RELR: (u32, u32) = (2, 36);

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // A position-independent binary of this size has 60,000 relative relocations. Packed they are 16 KB that every process
    // reads at its start, in place of 1.4 MB.
    if glibc().is_some_and(|version| version >= GLIBC_WITH_RELR) {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    // The functions that a master runs, side by side: docs/decisions/project/idle-memory-and-binary-size.md
    println!("cargo::rerun-if-changed=code_order.ld");
    let script = format!("-T{}/code_order.ld", cargo_variable("CARGO_MANIFEST_DIR"));
    if cargo_variable("PROFILE") == "release" && links_with(&script) {
        println!("cargo::rustc-link-arg-bins={script}");
    }
}

fn cargo_variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

/// Whether this build's linker takes an argument, tried on an empty program. gold cannot add to its own layout.
fn links_with(argument: &str) -> bool {
    let source = format!("{}/empty.rs", cargo_variable("OUT_DIR"));
    std::fs::write(&source, "fn main() {}").expect("a file in cargo's folder");
    Command::new(cargo_variable("RUSTC"))
        .args([&source, "--out-dir", &cargo_variable("OUT_DIR"), "--target", &cargo_variable("TARGET")])
        .args(cargo_variable("CARGO_ENCODED_RUSTFLAGS").split_terminator('\x1f'))
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .arg(format!("-Clink-arg={argument}"))
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// The version of this machine's glibc, when it compiles for itself.
fn glibc() -> Option<(u32, u32)> {
    let set = |name| env::var(name).ok();
    if set("HOST") != set("TARGET") {
        return None;
    }
    let said = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?.stdout;
    let said = String::from_utf8(said).ok()?;
    let (major, minor) = said.trim().strip_prefix("glibc ")?.split_once('.')?;
    Some((major.parse().ok()?, minor.split('.').next()?.parse().ok()?))
}
