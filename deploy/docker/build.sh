#!/usr/bin/env bash
# Compiles PACKAGE, trireme or jepsen, and puts its image's files into /base, for source.Dockerfile.
set -euo pipefail
export CARGO_HOME=/cache/cargo CARGO_TARGET_DIR=/cache/target XDG_CACHE_HOME=/cache

# The largest crate and each part of RocksDB take up to 1.9 GB.
job_bytes=$((2 << 30))
bytes=$(($(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo) * 1024))
for file in /sys/fs/cgroup/{memory.max,memory/memory.limit_in_bytes}; do
  if limit=$(grep -sxE '[0-9]+' "$file") && ((limit < bytes)); then bytes=$limit; fi
done
jobs=$((bytes / job_bytes))
((jobs <= $(nproc))) || jobs=$(nproc)
((jobs >= 1)) || jobs=1
echo "jobs: $jobs, for $(nproc) cores and $((bytes >> 20)) MiB of available memory"

# Cargo compares only times, and would take the files of an older checkout for compiled. In this copy, a time changes with the content.
mkdir -p /cache
rsync --recursive --links --perms --checksum --delete ./ /cache/source
cd /cache/source
cargo build --locked --release --jobs "$jobs" --package "${PACKAGE:?}"
case $PACKAGE in
  jepsen) deploy/docker/chaos-context.sh /cache/target/release/chaos /base ;;
  *) deploy/docker/context.sh /cache/target/release/trireme /base ;;
esac
