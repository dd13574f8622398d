#!/usr/bin/env bash
# node-tools.sh FOLDER [ARCHITECTURE] [pinned]: unpacks containerd, runc and nft from the distribution's packages; FOLDER/bin is for PATH.
# Nothing is installed and no service is started, so the machine's own containerd and docker stay as they are.
# With `pinned`, containerd and runc are those of releases, which pinned-runtime.sh compiles.
set -euo pipefail
folder=$(realpath -m "$1") deploy=$(realpath "$(dirname "$0")")
[ -d "$folder/bin" ] && exit
command -v apt-get >/dev/null || { echo "this machine has no apt-get; please install containerd, runc and nftables" >&2; exit 1; }
packages=(nftables libnftables1 libnftnl11 libjansson4 libxtables12 libmnl0 libedit2 libbsd0 libmd0 libgmp10 libtinfo6)
if [ -n "${3:-}" ]; then packages+=(libseccomp2 libseccomp-dev); else packages+=(containerd runc); fi
mkdir -p "$folder"
work=$(mktemp -d "$folder/work.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
apt=(apt-get -qq -o APT::Sandbox::User="$(id -un)")
if [ -n "${2:-}" ] && [ "$2" != "$(dpkg --print-architecture)" ]; then
  # With lists of its own, so that this machine gets no second architecture.
  mkdir -p lists/partial cache
  touch status
  apt+=(-o APT::Architecture="$2" -o APT::Architectures="$2" -o Dir::State::Lists="$work/lists" -o Dir::State::status="$work/status"
    -o Dir::Cache="$work/cache")
fi
download() { "${apt[@]}" download "${packages[@]}"; }
download 2>/dev/null || { "${apt[@]}" update && download; }
mkdir -p bin "$folder/lib" "$folder/licenses"
for package in *.deb; do dpkg-deb -x "$package" unpacked; dpkg-deb --show "$package"; done >"$folder/licenses/packages"
for file in unpacked/usr/share/doc/*/copyright; do cp "$file" "$folder/licenses/$(basename "${file%/*}")"; done
[ -z "${3:-}" ] || "$deploy/pinned-runtime.sh" unpacked "$folder/licenses" "${2:-$(dpkg --print-architecture)}"
for program in containerd containerd-shim-runc-v2 ctr runc; do find unpacked -path "*bin/$program" -type f -exec mv {} bin \;; done
find unpacked \( -name '*.so.*' -o -path '*bin/nft' \) -exec mv {} "$folder/lib" \;
# shellcheck disable=SC2016
printf '#!/bin/sh\nlib=${0%%/*}/../lib\nLD_LIBRARY_PATH=$lib exec "$lib/nft" "$@"\n' >bin/nft
chmod +x bin/nft
mv bin "$folder"
