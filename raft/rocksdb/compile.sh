#!/usr/bin/env bash
# Compiles RocksDB as five unity files, and prints the folder of the archive.
#
# RocksDB's sources come with the crate librocksdb-sys, whose build script compiles them file by file: 28 CPU-minutes. In five
# translation units they take a fifth of that, because the headers are parsed five times instead of 350 times. RocksDB's own CI builds it as
# one unit, so names do not clash. The archive is kept, and serves every cargo profile and checkout on the machine.
#
# For build.rs: cargo sets DEP_LZ4_INCLUDE, the folder of lz4.h.
set -euo pipefail
cd "$(dirname "$0")"

# -O1 with inlining takes two fifths of the time of -O2; of a master's processor time RocksDB has about 3 parts in 100.
flags=(-std=c++20 -O1 -finline-small-functions -findirect-inlining -fPIC -w -DNDEBUG=1 -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX
  -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
  -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT -DNPERF_CONTEXT -DNIOSTATS_CONTEXT
  -ffunction-sections -fdata-sections)

# `sources` names the crate. Cargo downloads it where it is not there, and says where that is.
manifest=$("${CARGO:-cargo}" metadata --manifest-path sources/Cargo.toml --locked --format-version 1 \
  --filter-platform "$(uname -m)-unknown-linux-gnu" |
  grep -oE '"manifest_path":"[^"]*/librocksdb-sys[^"/]*/Cargo.toml"' | cut -d '"' -f 4) ||
  { echo "RocksDB's sources are out of reach. For a build without a network, vendor with ./x vendor." >&2; exit 1; }
rocksdb=$(dirname "$manifest")

header=$rocksdb/rocksdb/include/rocksdb/c.h
grep -qF "$(sha256sum <"$header" | cut -d ' ' -f 1)" bindings.in ||
  { echo "bindings.in is for another version of RocksDB: run raft/rocksdb/generate-bindings.sh $header" >&2; exit 1; }

compiler=${CXX:-g++}
key=$({ cat compile.sh crc32c.cc xxh3.cc sources/Cargo.lock; "$compiler" --version; uname -m; } | sha256sum | cut -c 1-16)
out=${XDG_CACHE_HOME:-$HOME/.cache}/trireme/rocksdb-$key
mkdir -p "$out"
# The linker finds it here before the shared one: the binary then holds what it uses of it, and no more.
libstdcxx=$("$compiler" -print-file-name=libstdc++.a)
if [ -f "$libstdcxx" ]; then ln -sf "$libstdcxx" "$out/libstdc++.a"; fi
exec {lock}>"$out/lock" # no fixed number: cargo's job slots may have it
flock "$lock" # two builds at once share one result
if [ -f "$out/librocksdb.a" ]; then echo "$out"; exit 0; fi

work=$(mktemp -d "$out/build.XXXXXX")
trap 'rm -rf "$work"' EXIT
# What Trireme never calls is left out; the linker names a function that is missed.
unused='^(util/(build_version|crc32c\.|xxhash\.)|tools/|test_util/transaction|db/(experimental|repair)|table/(sst_file_(dumper|reader)|external_table)'
unused+='|utilities/(agg_merge|backup|blob_db|cache_dump|cassandra|debug|env_mirror|fault_injection|option_change|persistent_cache'
unused+='|secondary_index|simulator_cache|sorted_run|transactions/(lock|optimistic|pessimistic|transaction|write)))'
# What runs for each record that is read or written is a unit of its own, with -O2.
hot='^(db/(db_iter|dbformat|memtable|write_batch|compaction/compaction_iterator)|memtable/skiplistrep|util/comparator'
hot+='|table/(merging_iterator|block_based/block(|_builder|_based_table_iterator)))\.cc$'
grep -vE "$unused|$hot" "$rocksdb/rocksdb_lib_sources.txt" | grep '\.cc$' >"$work/sources"
grep -E "$hot" "$rocksdb/rocksdb_lib_sources.txt" | sed 's/.*/#include "&"/' >"$work/hot.cc"

# The rest in four contiguous parts. The weights were measured: equal shares of bytes differ threefold in compile time.
(cd "$rocksdb/rocksdb" && xargs -a "$work/sources" wc -c) | awk -v work="$work" '
  $2 == "total" { next }
  { size[NR] = $1; name[NR] = $2; total += $1; n = NR }
  END { part = 1; for (i = 1; i <= n; i++) { sum += size[i]; printf "#include \"%s\"\n", name[i] > (work "/part" part ".cc")
        if (part < 4 && sum >= total * part / 4) part++ } }'
echo "#include \"$rocksdb/build_version.cc\"" >>"$work/part4.cc"
cp crc32c.cc xxh3.cc "$work"

# Under cargo, make shares its job slots, so that memory lasts for both.
MAKEFLAGS=${CARGO_MAKEFLAGS:--j$(nproc)} make -s -C "$work" -f - CXX="$compiler" \
  CXXFLAGS="${flags[*]} -I$rocksdb/rocksdb/include -I$rocksdb/rocksdb -I$rocksdb -I$DEP_LZ4_INCLUDE" >&2 <<'MAKEFILE'
librocksdb.a: hot.o part1.o part2.o part3.o part4.o crc32c.o xxh3.o
	$(AR) crs $@ $^
hot.o xxh3.o: override CXXFLAGS += -O2
MAKEFILE
# build.rs watches the archive, so that a cleared cache is noticed. Were it newer than the start of this run, cargo would run it again.
touch -d 2000-01-01 "$work/librocksdb.a"
mv "$work/librocksdb.a" "$out/librocksdb.a"
echo "$out"
