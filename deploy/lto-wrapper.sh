#!/usr/bin/env bash
# rustc for a release: the binary's crate optimises the bitcode of all libraries together, and gives the linker machine code.
# Cargo's own `lto` would change the names of symbols, so the build with counters would need it too.
[ "${CARGO_BIN_NAME:-}" != trireme ] || set -- "$@" -Clinker-plugin-lto=no -Clto=fat
exec "$@"
