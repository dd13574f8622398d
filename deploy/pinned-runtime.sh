#!/usr/bin/env bash
# pinned-runtime.sh ROOT LICENSES ARCHITECTURE: compiles the containerd and runc of releases into ROOT/bin, for node-tools.sh.
# ROOT has the unpacked packages of libseccomp. Go verifies the modules against its checksum database.
set -euo pipefail
# The branch 2.3 is supported until April 2028, and recommends runc 1.4.3 or later.
containerd=github.com/containerd/containerd/v2 containerd_version=2.3.7
runc=github.com/opencontainers/runc runc_version=1.5.3

root=$(realpath "$1") licenses=$(realpath "$2")
command -v go >/dev/null || { echo "containerd $containerd_version is compiled with Go 1.26 or newer, which is not installed" >&2; exit 1; }
export GOARCH=$3 GOWORK=off

# compile NAME VERSION TAGS LINKER_FLAGS PACKAGE...: in a module of its own, so that each project gets its versions of dependencies.
compile() {
  local name=$1 version=$2 tags=$3 linker_flags=$4 module directory
  shift 4
  mkdir "$root/$name"
  cd "$root/$name"
  echo "module $name" >go.mod
  go get "${@/%/@v$version}"
  go build -buildvcs=false -trimpath -tags "$tags" -gcflags=all=-dwarf=false -ldflags "-s -w $linker_flags" -o "$root/bin/" "$@"

  printf '%s\t%s\n' "$name" "$version" >>"$licenses/packages"
  go list -deps -tags "$tags" -f '{{with .Module}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}' "$@" | sort -u | while read -r module directory; do
    printf '\n==== %s\n\n' "$module"
    find "$directory" -maxdepth 1 -type f -iregex '.*/\(licen[cs]e\|copying\|notice\)[^/]*' -print0 | sort -z | xargs -0r cat
  done >"$licenses/$name"
}

library=$(find "$root" -name libseccomp.so.2)
triplet=$(basename "${library%/*}")
CGO_ENABLED=1 CC=$triplet-gcc PKG_CONFIG=true CGO_CPPFLAGS="'-I$root/usr/include'" CGO_LDFLAGS="'-L${library%/*}' -l:libseccomp.so.2" \
  compile runc "$runc_version" seccomp,netgo,osusergo "" "$runc"
CGO_ENABLED=0 compile containerd "$containerd_version" no_btrfs,no_devmapper "-X $containerd/version.Version=v$containerd_version" \
  "$containerd"/cmd/{containerd,containerd-shim-runc-v2,ctr}
