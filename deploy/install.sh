#!/bin/sh
# Downloads Trireme for this machine, verifies its checksum, and runs `trireme install` with this script's arguments.
# TRIREME_RELEASE_URL is the address of a directory with a release's files, such as a mirror.
set -eu

# The release fills this in.
default_url=

fail() {
  printf 'trireme: %s\n' "$*" >&2
  exit 1
}

# A slow download continues; one that stalls for a minute fails.
download() {
  curl --fail --silent --show-error --globoff --location --proto-redir =https --retry 3 --connect-timeout 30 --speed-time 60 \
    --output "$work/$1" --url "${url%/}/$1" || fail "cannot download $1; nothing was installed"
}

main() {
  url=${TRIREME_RELEASE_URL:-$default_url}
  [ -n "$url" ] || fail "set TRIREME_RELEASE_URL to the address of a release's files"
  machine=$(uname -sm)
  case $machine in
    'Linux x86_64') architecture=amd64 ;;
    'Linux aarch64' | 'Linux arm64') architecture=arm64 ;;
    *) fail "Trireme needs Linux on x86-64 or ARM64, and this is $machine" ;;
  esac
  for program in curl sha256sum; do
    command -v "$program" >/dev/null || fail "$program is not installed"
  done

  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT TERM
  download SHA256SUMS
  pattern="^[0-9a-f]{64}  trireme-[0-9A-Za-z.+-]+-linux-$architecture\$"
  [ "$(grep -Ec "$pattern" "$work/SHA256SUMS")" = 1 ] || fail "SHA256SUMS must list exactly one binary for $architecture"
  line=$(grep -E "$pattern" "$work/SHA256SUMS")
  name=${line##* }
  printf 'trireme: downloading %s\n' "$name" >&2
  download "$name"
  [ "$(cd "$work" && sha256sum "$name")" = "$line" ] || fail "the checksum of $name is wrong; nothing was installed"

  mv "$work/$name" "$work/trireme"
  chmod 755 "$work/trireme"
  [ -x "$work/trireme" ] || fail "programs cannot run in ${work%/*}; set TMPDIR to another directory"
  "$work/trireme" install "$@"
}

# With the braces, a truncated download of this script runs nothing.
{ main "$@"; }
