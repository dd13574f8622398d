#!/usr/bin/env bash
# Lays out the image of the service `chaos`: the harness, the programs that it runs, and their libraries.
set -euo pipefail
harness=$1 context=$2
rm -rf "$context"
mkdir -p "$context"/image/{bin,tmp}
strip -o "$context/image/bin/chaos" "$harness"
for program in ip mount tar; do install "$(PATH=$PATH:/usr/sbin command -v "$program")" "$context/image/bin"; done
ldd "$context"/image/bin/* | grep -oE '/[^ ]+\.so[^ ]*' | sort -u | while read -r library; do
  install -D -m 755 "$(readlink -f "$library")" "$context/image$library"
done
