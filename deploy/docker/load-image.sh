#!/usr/bin/env bash
# load-image.sh IMAGE...: copies images from this machine's Docker to the Compose workers that run containers.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: $0 IMAGE..." >&2; exit 2; }
docker image inspect -- "$@" >/dev/null
compose=(docker compose)
docker compose version >/dev/null 2>&1 || compose=(docker-compose)
for worker in w3 w4; do
  container=$("${compose[@]}" --profile containers ps -q "$worker")
  [ -n "$container" ] || { echo "$worker does not run; start it with: ${compose[*]} --profile containers up -d" >&2; exit 1; }
  docker save -- "$@" | docker exec -i "$container" ctr --address /run/trireme/containerd.sock --namespace k8s.io images import -
done
