#!/usr/bin/env bash
# Runs tests of Kubernetes' e2e suite, by name, against a cluster that is up. docs/internals/conformance.md has the options.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
trireme=${TRIREME_BIN:-target/release/trireme}
list=api dir=.trireme kubeconfig='' results=target/conformance jobs=4 kill_every_s=0

die() { echo "trireme: $*" >&2; exit 2; }

while [ $# -gt 0 ]; do
  [[ $1 == -* ]] || { list=$1; shift; continue; }
  case ${2:+$1} in
    --dir) dir=$2 ;;
    --kubeconfig) kubeconfig=$2 ;;
    --results) results=$2 ;;
    --jobs) jobs=$2 ;;
    --kill-leader) kill_every_s=$2 ;;
    *) die "usage: ./x conformance [LIST] [--dir D | --kubeconfig F] [--results D] [--jobs N] [--kill-leader SECONDS]" ;;
  esac
  shift 2
done
[[ $jobs =~ ^[1-9][0-9]*$ && $kill_every_s =~ ^[0-9]+$ ]] || die "--jobs and --kill-leader take numbers"
[ -z "$kubeconfig" ] || [ "$kill_every_s" = 0 ] || die "--kill-leader needs a local cluster (--dir), not --kubeconfig"
[ ! -f "$here/$list.txt" ] || list=$here/$list.txt
[ -f "$list" ] || [ "$list" = all ] || die "$list is neither a file nor one of: all, api, workloads, nodes, network, beyond"
kubeconfig=$(realpath -m "${kubeconfig:-$dir/kubeconfig}")
kubectl=$(command -v kubectl) || die "kubectl is not installed"
"$kubectl" --kubeconfig "$kubeconfig" get --raw /readyz >/dev/null || die "no cluster answers: start one with ./x up"
e2e_test=$("$here/build.sh")

# Takes "NUMBER:NAME". A name that selects no test fails, as does a test that skips.
run_test() {
  local log=$results/${1%%:*}.log name=${1#*:} verdict=FAIL pattern
  pattern=$(sed 's/[][\.^$*+?(){}|]/\\&/g' <<<"$name")
  "$e2e_test" --kubeconfig="$kubeconfig" --kubectl-path="$kubectl" --provider=skeleton --repo-root= \
    --allowed-not-ready-nodes=-1 --minStartupPods=-1 --disable-log-dump --dump-logs-on-failure=false \
    --ginkgo.focus="^Kubernetes e2e suite $pattern\$" --ginkgo.timeout=15m --ginkgo.no-color --ginkgo.v \
    </dev/null >"$log" 2>&1 && grep -q '^SUCCESS! -- 1 Passed' "$log" && verdict=pass
  printf '%s\t%s s\t%s\t%s\n' "$verdict" "$SECONDS" "$name" "$log" | tee -a "$results/results.tsv"
}
export -f run_test
export e2e_test kubeconfig kubectl results

run_tests() { xargs -r -d '\n' -n 1 -P "$1" bash -c 'run_test "$1"' _; }

# Ends when its input does, and never between a kill and the start that follows.
kill_leaders() {
  local name pid
  while read -r -t "$kill_every_s"; [ $? -gt 128 ]; do
    read -r name pid _ < <("$trireme" local status --dir "$dir" | grep ' leader, ') ||
      { echo "no leader to kill" >&2; continue; }
    echo "killing $name"
    kill -KILL "$pid"
    # Time for the others to notice, and to elect one of themselves.
    sleep 2
    "$trireme" local start "$name" --dir "$dir" </dev/null >/dev/null
  done
}

list_names() {
  if [ -f "$list" ]; then cut -f 1 "$list"
  else "$e2e_test" --list-tests | sed -nE 's/^.*\.go:[0-9]+: (.*\[Conformance\].*)/\1/p'; fi
}

names=$(list_names | grep -nvE '^(#|$)') || die "$list names no test"
mkdir -p "$results"
: >"$results/results.tsv"
[ "$kill_every_s" = 0 ] || exec 3> >(kill_leaders)
alone='/\[(Serial|Disruptive)\]/'
awk "!$alone" <<<"$names" | run_tests "$jobs"
awk "$alone" <<<"$names" | run_tests 1
exec 3>&-
wait

echo
grep '^FAIL' "$results/results.tsv" || true
passed=$(grep -c '^pass' "$results/results.tsv" || true) total=$(wc -l <<<"$names")
echo "$passed of $total pass"
[ "$passed" = "$total" ]
