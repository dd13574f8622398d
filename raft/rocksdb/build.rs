//! Links the RocksDB that compile.sh makes, and writes Rust's declarations of its C API.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};

fn main() {
    let output = Command::new("./compile.sh").stderr(Stdio::inherit()).output().expect("bash runs");
    assert!(output.status.success(), "RocksDB could not be compiled");
    let folder = String::from_utf8(output.stdout).expect("a path in UTF-8");
    let folder = Path::new(folder.trim_end());
    println!("cargo::rustc-link-search=native={}", folder.display());
    println!("cargo::rustc-link-lib=static=rocksdb");
    println!("cargo::rustc-link-lib=stdc++");
    for file in ["build.rs", "compile.sh", "crc32c.cc", "xxh3.cc"] {
        println!("cargo::rerun-if-changed={file}");
    }
    println!("cargo::rerun-if-changed={}", folder.join("librocksdb.a").display());
    println!("cargo::rerun-if-env-changed=CXX");

    let bindings = bindgen::Builder::default()
        .header(folder.join("c.h").display().to_string())
        // The crate rocksdb expects C's types from libc.
        .ctypes_prefix("libc")
        .derive_debug(false)
        .layout_tests(false)
        .generate()
        .expect("declarations of RocksDB's C API");
    let out = env::var_os("OUT_DIR").expect("cargo sets it");
    bindings.write_to_file(Path::new(&out).join("bindings.rs")).expect("writing the declarations");
}
