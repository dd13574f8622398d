#!/usr/bin/env bash
# The charts of PostgreSQL, Redis and Prometheus on simulated nodes: install, upgrade, rollback, the death of a node, uninstall.
# After each step every pod of a StatefulSet must have the claim and the volume that it had first.
# Redis gets volumes that every node reaches; the others get the default, local folders.
set -euo pipefail

say() { printf 'charts: %3d s  %s\n' "$SECONDS" "$*" >&2; }
die() { say "$*"; exit 1; }

releases=(postgresql redis prometheus)
charts=${1:-}
port=${2:-16440}
trireme=${TRIREME_BIN:-target/release/trireme}
for release in "${releases[@]}"; do
  [ -z "$charts" ] || [ -f "$charts/$release/Chart.yaml" ] || die "usage: ./x charts FOLDER [PORT], with the unpacked charts ${releases[*]} in FOLDER"
done
hash helm kubectl

dir=$(mktemp -d)
export KUBECONFIG=$dir/kubeconfig KUBECACHEDIR=$dir/cache
declare -A agents
if [ -z "$charts" ]; then
  say "no FOLDER is given: tests/charts/sample stands in for the three charts"
  charts=$dir/charts
  mkdir "$charts"
  for release in "${releases[@]}"; do cp -r "$(dirname "$0")/sample" "$charts/$release"; done
fi

clean_up() {
  [ $? = 0 ] || kubectl get pods,pvc -o wide || true
  kill "${agents[@]}" 2>/dev/null || true
  "$trireme" local down --dir "$dir" >/dev/null || true
  rm -rf "$dir"
}
trap clean_up EXIT

# Each node is a process of its own, so that one can die.
start_node() {
  "$trireme" agent --simulated --ca "$dir/ca.crt" --tls-dir "$dir/nodes/tls" --api "127.0.0.1:$port" --node "$1" 2>>"$dir/$1.log" &
  agents[$1]=$!
  disown
}

wait_for() { kubectl wait --timeout=120s "$@" >/dev/null; }
node_of() { kubectl get pod "$1" -o jsonpath='{.spec.nodeName}'; }

storage() {
  kubectl get pods -l apps.kubernetes.io/pod-index -o 'custom-columns=POD:.metadata.name,CLAIM:.spec.volumes[*].persistentVolumeClaim.claimName'
  kubectl get pvc -o custom-columns=CLAIM:.metadata.name,UID:.metadata.uid,VOLUME:.spec.volumeName,PHASE:.status.phase
}

check_storage() {
  storage | diff "$dir/storage" - || die "$1: claims or volumes changed"
  say "$1: each claim is with its ordinal"
}

upgraded_pods() { kubectl get pods -l apps.kubernetes.io/pod-index,upgraded -o name | wc -l; }

install() {
  for number in 1 2 3 4; do
    echo "---
apiVersion: v1
kind: PersistentVolume
metadata: {name: shared-$number}
spec: {storageClassName: shared, capacity: {storage: 8Gi}, accessModes: [ReadWriteOnce], nfs: {server: nfs.invalid, path: /$number}}"
  done | kubectl create -f - >/dev/null
  helm install postgresql "$charts/postgresql" --wait --set architecture=replication >/dev/null
  helm install redis "$charts/redis" --wait --set global.defaultStorageClass=shared >/dev/null
  helm install prometheus "$charts/prometheus" --wait >/dev/null
  storage | tee "$dir/storage"
  say installed
}

upgrade_and_roll_back() {
  local labels=(--set-string={primary,readReplicas,master,replica,server,alertmanager}.podLabels.upgraded=yes)
  for release in "${releases[@]}"; do helm upgrade "$release" "$charts/$release" --wait --reuse-values "${labels[@]}" >/dev/null; done
  [ "$(upgraded_pods)" = 7 ] || die "$(upgraded_pods) of 7 pods were upgraded"
  check_storage upgrade
  for release in "${releases[@]}"; do helm rollback "$release" 1 --wait >/dev/null; done
  [ "$(upgraded_pods)" = 0 ] || die "$(upgraded_pods) pods were not rolled back"
  check_storage rollback
}

lose_node() {
  local node redis
  node=$(node_of postgresql-primary-0)
  redis=$(kubectl get pods -l app.kubernetes.io/name=redis --field-selector "spec.nodeName=$node" -o jsonpath='{.items[0].metadata.name}')
  kill -KILL "${agents[$node]}"
  wait_for "node/$node" --for=condition=Ready=Unknown
  wait_for pod/postgresql-primary-0 "pod/$redis" --for=condition=Ready=False
  kubectl taint node "$node" node.kubernetes.io/out-of-service:NoExecute >/dev/null
  kubectl rollout status statefulset -l app.kubernetes.io/name=redis --timeout=120s >/dev/null
  [ "$(node_of "$redis")" != "$node" ] || die "$redis stayed on the dead node"
  wait_for pod/postgresql-primary-0 --for=condition=PodScheduled=False
  check_storage "death of $node"
  start_node "$node"
  kubectl taint node "$node" node.kubernetes.io/out-of-service- >/dev/null
  kubectl rollout status statefulset,deployment,daemonset --timeout=120s >/dev/null
  [ "$(node_of postgresql-primary-0)" = "$node" ] || die "postgresql-primary-0 left its folder behind"
  check_storage "return of $node"
}

uninstall() {
  local volumes
  helm uninstall "${releases[@]}" --wait >/dev/null
  mapfile -t volumes < <(kubectl get pv -o name | grep /pvc-)
  kubectl delete pvc --all --timeout=120s >/dev/null
  wait_for "${volumes[@]}" --for=delete
  wait_for pv --all --for=jsonpath='{.status.phase}'=Released
  say "uninstalled: local volumes are deleted, the others retained"
}

"$trireme" local up --dir "$dir" --base-port "$port" --masters 1 --nodes 3 >/dev/null
"$trireme" local stop nodes --dir "$dir" >/dev/null
for node in node-1 node-2 node-3; do start_node "$node"; done
install
upgrade_and_roll_back
lose_node
uninstall
