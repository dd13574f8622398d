//! Compiles the protocols, and the program of the pause image.

use std::env::var;
use std::process::Command;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    println!("cargo:rerun-if-changed=pause");
    tonic_prost_build::configure()
        .compile_fds(protox::compile(["cri.proto", "csi.proto", "plugins.proto"], ["proto"])?)?;
    let status = Command::new(var("RUSTC")?)
        .args([
            "pause/main.rs",
            "--edition=2024",
            "--target",
            &var("TARGET")?,
            "-o",
            &(var("OUT_DIR")? + "/pause"),
        ])
        .args([
            "-O",
            "-Cpanic=abort",
            "-Cstrip=symbols",
            "-Crelocation-model=static",
            "-Clink-args=-nostdlib -static",
        ])
        .args(var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .status()?;
    if status.success() { Ok(()) } else { Err(format!("compiling pause/main.rs: {status}").into()) }
}
