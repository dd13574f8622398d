//! Links the RocksDB that compile.sh makes.

use std::path::Path;
use std::process::{Command, Stdio};

fn main() {
    let output = Command::new("./compile.sh").stderr(Stdio::inherit()).output().expect("bash runs");
    assert!(output.status.success(), "RocksDB could not be compiled");
    let directory = String::from_utf8(output.stdout).expect("a path in UTF-8");
    let directory = Path::new(directory.trim_end());
    println!("cargo::rustc-link-search=native={}", directory.display());
    println!("cargo::rustc-link-lib=static=rocksdb");
    println!("cargo::rustc-link-lib=stdc++");
    for file in ["bindings.in", "build.rs", "compile.sh", "crc32c.cc", "xxh3.cc"] {
        println!("cargo::rerun-if-changed={file}");
    }
    println!("cargo::rerun-if-changed={}", directory.join("librocksdb.a").display());
    println!("cargo::rerun-if-env-changed=CXX");
}
