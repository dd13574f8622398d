#!/usr/bin/env bash
# Generates the package triremev1 from the protos. Needs Python's grpcio-tools.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
go build -buildvcs=false -o "$work" google.golang.org/protobuf/cmd/protoc-gen-go
python3 -m grpc_tools.protoc -I../../proto/proto --plugin="$work/protoc-gen-go" --go_out=. --go_opt=module=trireme/client \
  trireme/v1/{store,objects,cluster,maintenance}.proto
