#!/usr/bin/env bash
# node-tools.sh FOLDER [ARCHITECTURE] [RELEASE]: unpacks containerd, runc and nft from the distribution's packages; FOLDER/bin is for PATH.
# Nothing is installed and no service is started, so the machine's own containerd and docker stay as they are.
# With RELEASE, containerd comes from that release of Debian.
set -euo pipefail
folder=$(realpath -m "$1")
[ -d "$folder/bin" ] && exit
command -v apt-get >/dev/null || { echo "this machine has no apt-get; please install containerd, runc and nftables" >&2; exit 1; }
packages=(containerd runc nftables libnftables1 libnftnl11 libjansson4 libxtables12 libmnl0 libedit2 libbsd0 libmd0 libgmp10 libtinfo6)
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
if [ -n "${3:-}" ]; then
  # shellcheck disable=SC2016
  mirror=$("${apt[@]}" indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
  [ -n "$mirror" ] || { echo "containerd comes from Debian $3, but apt has no list of Debian's packages" >&2; exit 1; }
  mkdir -p newer/lists/partial
  echo "deb $mirror $3 main" >newer/sources.list
  apt+=(-o Dir::Etc::SourceList="$work/newer/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$work/newer/lists"
    -o Dir::Cache="$work/newer")
  rm containerd_*.deb
  "${apt[@]}" update
  "${apt[@]}" download containerd
fi
mkdir -p bin "$folder/lib" "$folder/licenses"
for package in *.deb; do dpkg-deb -x "$package" unpacked; dpkg-deb --show "$package"; done >"$folder/licenses/packages"
for file in unpacked/usr/share/doc/*/copyright; do cp "$file" "$folder/licenses/$(basename "${file%/*}")"; done
for program in containerd containerd-shim-runc-v2 ctr runc; do find unpacked -path "*bin/$program" -type f -exec mv {} bin \;; done
find unpacked \( -name '*.so.*' -o -path '*bin/nft' \) -exec mv {} "$folder/lib" \;
# shellcheck disable=SC2016
printf '#!/bin/sh\nlib=${0%%/*}/../lib\nLD_LIBRARY_PATH=$lib exec "$lib/nft" "$@"\n' >bin/nft
chmod +x bin/nft
mv bin "$folder"
