#!/usr/bin/env bash
# pinned-runtime.sh ROOT LICENSES ARCHITECTURE: compiles the containerd and runc of releases into ROOT/bin, for node-tools.sh.
# ROOT has the unpacked packages of libseccomp.
# The modules in pinned-runtime/ name the versions and the programs. Each project has its own, so that it gets its versions of dependencies.
set -euo pipefail
containerd=github.com/containerd/containerd/v2
runc=github.com/opencontainers/runc

modules=$(realpath "$(dirname "$0")/pinned-runtime")
root=$(realpath "$1") licenses=$(realpath "$2")
if ! command -v go >/dev/null; then
  echo "containerd is compiled with Go $(sed -n 's/^go //p' "$modules/containerd/go.mod") or newer, which is not installed" >&2
  exit 1
fi
export GOARCH=$3 GOWORK=off

containerd_version=$(go -C "$modules/containerd" list -m -f '{{.Version}}' "$containerd")
runc_version=$(go -C "$modules/runc" list -m -f '{{.Version}}' "$runc")

# compile NAME VERSION TAGS LINKER_FLAGS
compile() {
  local name=$1 version=${2#v} tags=$3 linker_flags=$4 module directory
  cd "$modules/$name"
  go build -buildvcs=false -trimpath -tags "$tags" -gcflags=all=-dwarf=false -ldflags "-s -w $linker_flags" -o "$root/bin/" tool

  printf '%s\t%s\n' "$name" "$version" >>"$licenses/packages"
  go list -deps -tags "$tags" -f '{{with .Module}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}' tool | sort -u | while read -r module directory; do
    printf '\n==== %s\n\n' "$module"
    find "$directory" -maxdepth 1 -type f -iregex '.*/\(licen[cs]e\|copying\|notice\)[^/]*' -print0 | sort -z | xargs -0r cat
  done >"$licenses/$name"
}

library=$(find "$root" -name libseccomp.so.2)
triplet=$(basename "${library%/*}")
CGO_ENABLED=1 CC=$triplet-gcc PKG_CONFIG=true CGO_CPPFLAGS="'-I$root/usr/include'" CGO_LDFLAGS="'-L${library%/*}' -l:libseccomp.so.2" \
  compile runc "$runc_version" seccomp,netgo,osusergo ""
CGO_ENABLED=0 compile containerd "$containerd_version" no_btrfs,no_devmapper "-X $containerd/version.Version=$containerd_version"
