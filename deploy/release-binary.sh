#!/usr/bin/env bash
# release-binary.sh ARCHITECTURE FILE: compiles this commit as a static binary. `./x release` runs it: docs/internals/releases.md.
set -euo pipefail
cd "$(dirname "$0")/.."
architecture=$1 file=$2
target=$architecture-unknown-linux-gnu
binary=$PWD/target/$target/release/trireme
TRIREME_COMMIT=$(git rev-parse HEAD)
export TRIREME_COMMIT
# Named by the commit, for cargo does not look into the file.
profile=$PWD/target/static/$TRIREME_COMMIT.profdata

say() { printf 'trireme: %s\n' "$*" >&2; }
# With --target, build scripts do not get RUSTFLAGS. The arguments are for the binary's own crate.
compile() { cargo rustc --locked --quiet --release --target "$target" -p trireme --bin trireme --features one-allocator -- "$@"; }
bench() { RUST_MIN_STACK=$((16 << 20)) TRIREME_BIN=$binary target/debug/tests-bench "$@"; }

record_profile() {
  local counters
  counters=$(mktemp -d "$PWD/target/static/counters.XXXXXX")
  say "compiling with counters, which takes as long as the first build"
  # With counters rustc keeps unused code, and that of RocksDB calls functions that raft/rocksdb leaves out.
  RUSTFLAGS=-Cprofile-generate compile -Clink-arg=-Wl,--gc-sections
  say "recording a profile (some minutes)"
  LLVM_PROFILE_FILE=$counters/%m.profraw bench train >/dev/null
  "$(rustc --print target-libdir)/../bin/llvm-profdata" merge --output "$profile" "$counters"
  rm -r "$counters"
}

mkdir -p target/static
if [ "$architecture" = x86_64 ]; then
  [ -s "$profile" ] || record_profile
  say "compiling by the profile and with link-time optimisation, which takes longer still"
  export RUSTFLAGS="-Cprofile-use=$profile -Cembed-bitcode=yes -Clinker-plugin-lto" RUSTC_WRAPPER=$PWD/deploy/lto-wrapper.sh
  compile -Ctarget-feature=+crt-static
else
  say "compiling for ARM64, which takes as long as the first build"
  # glibc's archives reach only 4,096 entries of the GOT, so Rust's code must need none. The binary has a fixed address either way.
  export RUSTFLAGS=-Crelocation-model=static
  # jemalloc works with pages up to the size that it is built for, and ARM's kernels have up to 64 KiB.
  CXX=aarch64-linux-gnu-g++ CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
    JEMALLOC_SYS_WITH_LG_PAGE=16 compile -Ctarget-feature=+crt-static
fi
[[ $(readelf --dynamic "$binary") != *NEEDED* ]] || { say "$binary needs shared libraries"; exit 1; }
cp "$binary" "$file"
