#!/usr/bin/env bash
# Prints how many compilers fit into the memory of this machine and of this process's cgroups, and at most one for each core.
# Tests give it a directory in place of /.
set -euo pipefail
root=${1:-}
# The largest crate and each part of RocksDB, which shares cargo's jobs, take up to 1.9 GB.
job_bytes=$((2 << 30))

bytes=$(($(awk '/^MemAvailable:/ { print $2 }' "$root/proc/meminfo") * 1024))
while IFS=: read -r _ _ path; do
  # The limits of all ancestors apply.
  path=${path%/}/
  while [[ $path = /* ]]; do
    path=${path%/*}
    for file in "$root"/sys/fs/cgroup{"$path"/memory.{max,high},/memory"$path"/memory.limit_in_bytes}; do
      if limit=$(grep -sxE '[0-9]+' "$file") && ((limit < bytes)); then bytes=$limit; fi
    done
  done
done < <(grep -sE '^[0-9]+:(memory)?:' "$root/proc/self/cgroup")

jobs=$((bytes / job_bytes))
((jobs <= $(nproc))) || jobs=$(nproc)
echo $((jobs > 0 ? jobs : 1))
