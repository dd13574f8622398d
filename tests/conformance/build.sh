#!/usr/bin/env bash
# build.sh VERSION FILE: builds Kubernetes' e2e.test from the Go module proxy. It takes 20 to 30 CPU-minutes.
set -euo pipefail
version=$1 output=$(realpath -m "$2")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

echo 'module wrapper' >go.mod
go mod download "k8s.io/kubernetes@$version"
source=$(go env GOMODCACHE)/k8s.io/kubernetes@$version

# Kubernetes takes its staging modules from folders that its module lacks. The wrapper names their published versions.
{
  echo 'module wrapper'
  grep '^go [0-9.]*$' "$source/go.mod"
  echo "require k8s.io/kubernetes $version"
  sed -n "s#^\t\(k8s.io/[a-z-]*\) => ./staging/.*#replace \1 => \1 v0.${version#v1.}#p" "$source/go.mod"
} >go.mod
{
  printf '//go:build tools\n\npackage tools\n\nimport _ "k8s.io/kubernetes/test/e2e"\n'
  grep -oE '"k8s.io/kubernetes/test/[a-z0-9/.-]+"' "$source/test/e2e/e2e_test.go" | sed 's/^/import _ /'
} >tools.go
go mod tidy

CGO_ENABLED=0 go test -c -vet=off -ldflags "-s -w -X k8s.io/component-base/version.gitVersion=$version" \
  -o "$output" k8s.io/kubernetes/test/e2e
