#!/usr/bin/env bash
# generate-bindings.sh HEADER: writes bindings.in, Rust's declarations of RocksDB's c.h. Run it when the version in sources/ changes.
# It needs libclang, and bindgen: cargo install --locked bindgen-cli
set -euo pipefail
header=$(realpath "$1")
cd "$(dirname "$0")"

# Without a C library's headers, so that no cross toolchain is needed. The crate rocksdb expects C's types from libc.
declarations() {
  bindgen "$header" --allowlist-item 'rocksdb_.*' --ctypes-prefix libc --no-derive-debug --no-layout-tests --no-doc-comments \
    --merge-extern-blocks --formatter none -- -ffreestanding "--target=$1-unknown-linux-gnu" |
    rustfmt --edition 2021 --config max_width=1000
}

x86_64=$(declarations x86_64)
aarch64=$(declarations aarch64)
[ "$x86_64" = "$aarch64" ] || { echo "the declarations differ between x86-64 and ARM64, so one file cannot serve both" >&2; exit 1; }
printf '// From generate-bindings.sh, for the c.h with SHA-256 %s\n%s\n' "$(sha256sum <"$header" | cut -d ' ' -f 1)" "$x86_64" >bindings.in
