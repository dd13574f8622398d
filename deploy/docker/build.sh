#!/usr/bin/env bash
# Compiles PACKAGE, trireme or jepsen, and puts its image's files into /base, for source.Dockerfile.
set -euo pipefail
export CARGO_HOME=/cache/cargo CARGO_TARGET_DIR=/cache/target XDG_CACHE_HOME=/cache
# For jemalloc, as in ./x.
export EXTRA_CFLAGS="-O2 -g0"

jobs=$(deploy/build-jobs.sh)
echo "the memory allows compiling on $jobs of $(nproc) cores"

# Cargo compares only times, and would take the files of an older checkout for compiled. In this copy, a time changes with the content.
mkdir -p /cache
rsync --recursive --links --perms --checksum --delete ./ /cache/source
cd /cache/source
build() { cargo build --locked --release --jobs "$jobs" --package trireme "$@"; }
if [ "${PACKAGE:?}" = jepsen ]; then
  # With the product's features, the harness reuses its libraries.
  build --package jepsen --bin chaos
  deploy/docker/chaos-context.sh /cache/target/release/chaos /base
else
  build
  deploy/docker/context.sh /cache/target/release/trireme /base
fi
