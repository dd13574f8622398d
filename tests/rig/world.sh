# shellcheck shell=bash
# A cluster whose members are apart, as shell functions. Source it as root, with $W an empty folder (best on a tmpfs).
# Members are the hosts 1 to N; host 0 is for a front door, nodes and clients. $TRIREME and $ETCD name the binaries,
# $FLAGS has further flags for members, and $BUILT a folder that keeps wire and slowsync from one run to the next.
RIG=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
: "${W:?}" "${BUILT:=$W}"
if [ -f "$W/shape" ]; then read -r KIND N <"$W/shape"; fi

address() { echo "10.77.0.$((10 + $1))"; }
on() { nsenter --net="$W/net$1" "${@:2}"; }
order() { echo "$*" >"$W/orders"; }
spawn() { setsid nsenter --net="$W/net$2" "${@:3}" </dev/null >>"$W/$1.log" 2>&1 & echo $! >"$W/$1.pid"; disown; } # NAME HOST COMMAND...

# create store|kube|etcd MEMBERS: hosts and certificates, with perfect links and disks. No member runs yet.
create() {
  KIND=$1 N=$2; echo "$KIND $N" >"$W/shape"
  local i tool holders=()
  for tool in wire slowsync; do
    [ "$BUILT/$tool" -nt "$RIG/$tool.c" ] || cc -O2 -Wall -o "$BUILT/$tool" "$RIG/$tool.c" -lm || return
  done
  mkfifo "$W/orders"
  setsid "$BUILT/wire" $((N + 1)) <>"$W/orders" >"$W/wire.log" 2>&1 & echo $! >"$W/wire.pid"; disown
  until [ -s "$W/wire.log" ]; do sleep 0.05; done
  grep -q ready "$W/wire.log" || { cat "$W/wire.log" >&2; return 1; }
  for i in $(seq 0 "$N"); do ln -s "/proc/$(<"$W/wire.pid")/fd/$((100 + i))" "$W/net$i"; holders+=(--san="$(address "$i")"); done
  disks 0
  [ "$KIND" != etcd ] || return 0
  for i in $(seq "$N"); do holders+=(--master="m$i=$W/tls$i"); done
  for i in $(seq 12); do holders+=(--node="n$i=$W/nodes"); done
  "$TRIREME" certs issue --authority="$W/authority" --admin="$W/admin" --server="https://$(address 0):6443" "${holders[@]}" >"$W/certs.log" 2>&1
}

# link A B RTT_MS [JITTER_MS [LOSS_PERCENT]]: half of the round trip and of its jitter, and the whole loss, each way.
link() {
  local way; way=$(awk "BEGIN { print $3 / 2, ${4:-0} / 2, ${5:-0} }")
  order link "$1" "$2" "$way"; order link "$2" "$1" "$way"
}
links() { local a b; for a in $(seq "$N"); do for b in $(seq $((a + 1)) "$N"); do link "$a" "$b" "$@"; done; done; } # between all members
uplinks() { local i; for i in $(seq "$N"); do order uplink "$i" "$1" "${2:-30}"; done; }                              # MBIT [QUEUE_MS]
sever() { order cut "$1" "$2" 1; order cut "$2" "$1" 1; }
isolate() { local i; for ((i = 0; i <= N; i++)); do sever "$1" "$i"; done; }
heal() { local a b; for ((a = 0; a <= N; a++)); do for ((b = 0; b <= N; b++)); do order cut "$a" "$b" 0; done; done; }

disk() { echo "${*:2}" >"$W/disk.new"; mv "$W/disk.new" "$W/disk$1"; } # MEMBER SYNC_MS [STALL_MS EVERY_MS [MB_PER_S]]
disks() { local i; for i in $(seq "$N"); do disk "$i" "$@"; done; }

# start MEMBER. Peers speak TLS in both programs, clients of etcd's API plain text.
start() {
  local i a command flags list=() own; own=$(address "$1")
  read -ra flags <<<"${FLAGS:-}"
  if [ "$KIND" = etcd ]; then
    for i in $(seq "$N"); do list+=("m$i=https://$(address "$i"):2380"); done
    command=("$ETCD" --initial-cluster="$(IFS=,; echo "${list[*]}")" --peer-auto-tls --{listen,initial-advertise}-peer-urls="https://$own:2380"
      --{listen,advertise}-client-urls="http://$own:2379")
  else
    for i in $(seq "$N"); do a=$(address "$i"); list+=(--member="$i=m$i,$a:2380,$a:6443"); done
    command=("$TRIREME" server --cluster-id=rig --tls-dir="$W/tls$1" --api-listen="$own:6443" --peer-listen="$own:2380" "${list[@]}")
    [ "$KIND" = kube ] || command+=(--store-only --etcd-listen="http://$own:2379")
  fi
  spawn "m$1" "$1" "$BUILT/slowsync" "$W/disk$1" "${command[@]}" --name="m$1" --data-dir="$W/data$1" "${flags[@]}"
}
start_all() { local i; for i in $(seq "$N"); do start "$i"; done; }
each_api() { local i; for i in $(seq "$N"); do echo "$1=$(address "$i"):6443"; done; }
# shellcheck disable=SC2046 # each_api prints one argument a line.
front_door() { spawn front 0 "$TRIREME" front-door --listen="$(address 0):6443" --ca="$W/tls1/ca.crt" $(each_api --backend); }
# shellcheck disable=SC2046
nodes() { spawn "$1" 0 "$TRIREME" agent --simulated --ca="$W/tls1/ca.crt" --tls-dir="$W/nodes" $(each_api --api) "${@/#/--node=}"; } # n1 n2...

runs() { [ -f "$W/$1.pid" ] && grep -qs '^State:.[^ZX]' /proc/"$(<"$W/$1.pid")"/task/*/status; } # NAME: m1, front, n1
stop() { if runs "$1"; then kill "-${2:-KILL}" "$(<"$W/$1.pid")"; fi; while runs "$1"; do sleep 0.02; done; rm -f "$W/$1.pid"; }

# limit MEMBER CONTROLLER FILE VALUE: puts a running member into a cgroup (v1) below the caller's.
limit() {
  local group; group=/sys/fs/cgroup/$2$(awk -F: "\$2 ~ /(^|,)$2(,|\$)/ { print \$3 }" /proc/self/cgroup)/${W##*/}-$1
  mkdir -p "$group" && echo "$group" >>"$W/cgroups" && echo "$4" >"$group/$2.$3" && cat "$W/m$1.pid" >"$group/cgroup.procs"
}

# Clients beside a member: ctl MEMBER ARGUMENTS..., kube HOST ARGUMENTS..., api HOST PATH [CURL'S ARGUMENTS...]
ctl() { on "$1" etcdctl --endpoints="http://$(address "$1"):2379" "${@:2}"; }
kube() { on "$1" kubectl --kubeconfig="$W/admin/kubeconfig" --cache-dir="$W/cache" --server="https://$(address "$1"):6443" "${@:2}"; }
api() { on "$1" curl -s -m 5 --noproxy '*' --cacert "$W/tls1/ca.crt" --cert "$W/admin/admin.crt" --key "$W/admin/admin.key" "https://$(address "$1"):6443$2" "${@:3}"; }
metrics() { if [ "$KIND" = etcd ]; then on "$1" curl -s -m 5 --noproxy '*' "http://$(address "$1"):2379/metrics"; else api "$1" /metrics; fi; }
metric() { metrics "$1" | awk "\$1 ~ /^($2)\$/ { print \$2 + 0 }"; } # MEMBER REGEX

# leader [SECONDS]: waits for a member that says that it leads, and prints its number.
leader() {
  local i until=$((SECONDS + ${1:-20}))
  while ((SECONDS < until)); do
    for i in $(seq "$N"); do [ "$(metric "$i" 'trireme_raft_leads|etcd_server_is_leader')" != 1 ] || { echo "$i"; return; }; done
    sleep 0.3
  done
  return 1
}

# Ends all processes and removes $W. Logs are copied to a folder below $LOGS, if that is set.
destroy() {
  local file
  for file in "$W"/*.pid; do stop "$(basename "$file" .pid)"; done
  [ ! -f "$W/cgroups" ] || sort -u "$W/cgroups" | xargs rmdir
  [ -z "${LOGS:-}" ] || install -D -m 644 -t "$LOGS/$KIND-$(date +%H%M%S)" "$W"/*.log
  rm -rf "$W"
}
