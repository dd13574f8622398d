#!/usr/bin/env bash
# The one script: everything that a person or CI does with this tree. `./x help` lists it, from docs/reference/x.txt.
set -euo pipefail
if [ "$(uname -s)" != Linux ]; then
  echo "trireme: Trireme runs only on Linux. Use containers on this machine: docker compose up -d (docs/start/compose.md)" >&2
  exit 1
fi
caller=$PWD
[ -z "${CARGO_TARGET_DIR:-}" ] || CARGO_TARGET_DIR=$(realpath -ms "$CARGO_TARGET_DIR")
[ -z "${TRIREME_BIN:-}" ] || TRIREME_BIN=$(realpath -ms "$TRIREME_BIN")
cd "$(dirname "$0")"
here=$PWD
target=${CARGO_TARGET_DIR:-$here/target}
binary=$target/release/trireme
# A link to the developer's binary, from `up --dev` until the next `up` without it.
dev_binary=$target/dev/trireme
# containerd, runc and nft for `up --containers`, where the machine has none of its own.
node_tools=${XDG_CACHE_HOME:-$HOME/.cache}/trireme/node-tools
[[ :$PATH: = *":$node_tools/bin:"* ]] || PATH=$node_tools/bin:$PATH
# Python leaves no compiled files in the tree.
export PYTHONDONTWRITEBYTECODE=1

say() { printf 'trireme: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }
has() { command -v "$1" >/dev/null 2>&1; }

# ---------------------------------------------------------------- what a bare machine lacks

apt() {
  has apt-get || die "this machine has no apt-get; please install what Debian calls: $*"
  local sudo=()
  if [ "$(id -u)" != 0 ]; then
    has sudo || die "please install as root: apt-get install $*"
    sudo=(sudo)
  fi
  say "installing $*"
  # Two commands at once take turns.
  local lock
  exec {lock}<"$here/x"
  flock "$lock"
  if ! "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "$@" >/dev/null 2>&1; then
    "${sudo[@]}" apt-get update -qq >/dev/null || die "apt-get update failed"
    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "$@" >/dev/null || die "apt-get install $* failed"
  fi
  flock --unlock "$lock"
  exec {lock}<&-
}

rust_version=$(sed -nE 's/^rust-version = "([0-9.]+)"/\1/p' Cargo.toml)

rust_is_new_enough() {
  has cargo && has rustc || return 1
  local have
  have=$(rustc --version | sed -E 's/^rustc ([0-9]+\.[0-9]+).*/\1/')
  [ "$(printf '%s\n%s\n' "$rust_version" "$have" | sort -V | head -n 1)" = "$rust_version" ]
}

ensure_toolchain() {
  [ -f "$HOME/.cargo/env" ] && . "$HOME/.cargo/env"
  local missing=()
  has g++ || missing+=(g++)
  has make || missing+=(make)
  [ -f /etc/ssl/certs/ca-certificates.crt ] || [ -d /etc/pki/ca-trust/extracted ] || missing+=(ca-certificates)
  if [ ${#missing[@]} != 0 ] && has dnf && ! has apt-get; then
    die "please install as root: dnf install ${missing[*]/g++/gcc-c++}"
  fi
  [ ${#missing[@]} = 0 ] || apt "${missing[@]}"
  if ! rust_is_new_enough; then
    if has rustup; then
      # For this command only: the user's default toolchain stays as it is.
      export RUSTUP_TOOLCHAIN=$rust_version
      rustup toolchain list | grep -qF "$rust_version-" ||
        rustup toolchain install "$rust_version" --no-self-update --profile minimal -c rustfmt -c clippy >&2
    elif grep -qsx ID=debian /etc/os-release; then apt rustc-web cargo-web
    else
      # Ubuntu's packages of later versions, such as cargo-1.95, are not on PATH.
      local packaged
      packaged=$(compgen -G '/usr/lib/rust-*/bin' | sort -V | tail -n 1) && PATH=$packaged:$PATH
    fi
    rust_is_new_enough || die "Rust $rust_version or newer is needed: see https://rustup.rs"
  fi
  limit_jobs
  # For jemalloc, which otherwise compiles with -O3 -g3. A change of CFLAGS would compile AWS-LC and all its users again.
  export EXTRA_CFLAGS=${EXTRA_CFLAGS--O2 -g0}
}

limit_jobs() {
  local jobs
  if [ -z "${CARGO_BUILD_JOBS:-}" ] && jobs=$(deploy/build-jobs.sh) && [ "$jobs" -lt "$(nproc)" ]; then
    say "the memory allows compiling on $jobs of $(nproc) cores; CARGO_BUILD_JOBS sets another number"
    export CARGO_BUILD_JOBS=$jobs
  fi
}

# Kept beside RocksDB; without optimisation it is a minute's work to build, and fast enough.
ensure_cargo_deny() {
  has cargo-deny && return
  local version=0.20.2 root
  root=${XDG_CACHE_HOME:-$HOME/.cache}/trireme/cargo-deny-$version
  if [ ! -x "$root/bin/cargo-deny" ]; then
    say "building cargo-deny once (about a minute; kept in $root)"
    CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_LTO=off \
      cargo install --locked --quiet --version "=$version" --root "$root" --target-dir "$root/target" cargo-deny
    rm -rf "$root/target"
  fi
  PATH=$root/bin:$PATH
}

# ---------------------------------------------------------------- building

# Cargo's progress: what is being compiled, how much of all is done, and for how long. One line, rewritten in place on a terminal;
# elsewhere a new one every 15 s. Warnings and errors pass.
show_progress() {
  local line done crates said=0 width=100
  if [ -t 2 ]; then width=$(tput cols 2>/dev/null || echo 100); fi
  stdbuf -oL tr '\r' '\n' | while IFS= read -r line; do
    case $line in
      *' Building ['*)
        line=${line##*] } done=${line%%:*} crates=${line#*: }
        line="trireme: compiled ${done/\// of } crates in $((SECONDS / 60)) min $((SECONDS % 60)) s, at work on ${crates%%  *}"
        if [ -t 2 ]; then printf '\r\033[K%s' "${line:0:width-1}" >&2
        elif [ $((SECONDS - said)) -ge 15 ]; then printf '%s\n' "$line" >&2; said=$SECONDS; fi ;;
      *' Compiling '* | *' Fetch ['* | *' Finished '* | *' Downloaded '* | *' Downloading '* | *' Updating '* | *' Blocking '* | '') ;;
      *) if [ -t 2 ]; then printf '\r\033[K' >&2; fi; printf '%s\n' "$line" >&2 ;;
    esac
  done
  if [ -t 2 ]; then printf '\r\033[K' >&2; fi
}

progress=(CARGO_TERM_PROGRESS_WHEN=always CARGO_TERM_PROGRESS_WIDTH=100)

# Builds, and is seen at work.
compile() {
  ensure_toolchain
  (wrap_rustc; env "${progress[@]}" cargo build --locked "$@" 2>&1) | show_progress
}

# Cargo's options for the two builds: docs/decisions/project/build-profiles.md. With tests/features among the packages, libraries
# have the same features whatever else a command selects, and so are compiled once.
product=(--release --package=tests-features)
developer=(--package=tests-features --features=tests-features/developer)

build() { compile "${product[@]}" -p trireme; }

# Releases and images have no feature that only tests need.
build_without_test_features() { compile --release -p trireme "$@"; }

# Exports the binary under test: the caller's, or else the product's.
choose_binary() {
  [ -n "${TRIREME_BIN:-}" ] || build
  export TRIREME_BIN=${TRIREME_BIN:-$binary}
  [ -x "$TRIREME_BIN" ] || die "TRIREME_BIN is not a program: $TRIREME_BIN"
}

# The same with the developer's binary.
choose_dev_binary() {
  [ -n "${TRIREME_BIN:-}" ] || compile "${developer[@]}" -p trireme
  TRIREME_BIN=${TRIREME_BIN:-$target/debug/trireme}
  choose_binary
}

build_planted() { compile "${developer[@]}" -p trireme -p jepsen; }

# A cluster that runs an older build is stopped, so that `up` starts it again with this one. Its data stay.
build_dev() {
  compile "${developer[@]}" -p trireme
  binary=$dev_binary
  [ "$target/debug/trireme" -ef "$binary" ] && return
  mkdir -p "${binary%/*}"
  ln -f "$target/debug/trireme" "$binary"
  local directory=()
  while [ $# -gt 0 ]; do
    case $1 in --dir) directory=("${@:1:2}") ;; --dir=*) directory=("$1") ;; esac
    shift
  done
  "$binary" local down "${directory[@]}" >/dev/null 2>&1 || true
}

# Programs of tests are not optimised.
wrap_rustc() {
  # Ours calls the user's, such as sccache.
  local configured
  configured=$(sed -nsE 's/^ *rustc-wrapper *= *"(.*)".*/\1/p' .cargo/local.toml "${CARGO_HOME:-$HOME/.cargo}/config.toml" 2>/dev/null | head -n 1) || true
  # An outer ./x has done this, and the wrapper must not call itself.
  [ "${RUSTC_WRAPPER:-}" -ef tests/rustc-wrapper.sh ] ||
    export TRIREME_OUTER_WRAPPER=${RUSTC_WRAPPER-${CARGO_BUILD_RUSTC_WRAPPER-$configured}} RUSTC_WRAPPER=$here/tests/rustc-wrapper.sh
  # Futures that are not optimised need more stack.
  export RUST_MIN_STACK=$((16 << 20))
}

# ---------------------------------------------------------------- commands

cmd_up() {
  local argument rest=() is_dev=
  for argument; do if [ "$argument" = --dev ]; then is_dev=1; else rest+=("$argument"); fi; done
  set -- "${rest[@]}"
  if [ -n "$is_dev" ]; then build_dev "$@"; else build; rm -f "$dev_binary"; fi
  if [[ " $* " = *' --containers '* ]] && ! { has containerd && has ctr && has runc && has nft; }; then
    say "unpacking containerd, runc and nft into $node_tools"
    deploy/node-tools.sh "$node_tools"
  fi
  "$binary" local up "$@"
  has kubectl || say "kubectl is not installed: get it from https://kubernetes.io/docs/tasks/tools/ (any version from 1.27)"
}
cmd_down() { need_binary; "$binary" local down "$@"; }
cmd_reset() { need_binary; "$binary" local reset "$@"; }
cmd_start() { need_binary; "$binary" local start "$@"; }
cmd_stop() { need_binary; "$binary" local stop "$@"; }
cmd_add() { need_binary; "$binary" local add "$@"; }
cmd_remove() { need_binary; "$binary" local remove "$@"; }
cmd_replace() { need_binary; "$binary" local replace "$@"; }
cmd_recover() { need_binary; "$binary" local recover "$@"; }
cmd_status() { need_binary; "$binary" local status "$@"; }
cmd_renew() { need_binary; "$binary" local renew "$@"; }
cmd_logs() { need_binary; "$binary" local logs "$@"; }
need_binary() { if [ -x "$dev_binary" ]; then binary=$dev_binary; elif [ ! -x "$binary" ]; then build; fi; }

cmd_build() { build; say "built $binary"; }

# The compiler of releases.
release_rust=1.95.0

cmd_release() {
  [ $# -gt 0 ] || set -- x86_64 aarch64
  local architecture native arm=aarch64-unknown-linux-gnu out=target/dist
  for architecture; do [[ $architecture =~ ^(x86_64|aarch64)$ ]] || die "no such architecture: $architecture"; done
  [ "$(uname -m)" = x86_64 ] || die "a release is built on x86-64"
  has go || die "a release compiles containerd and runc with Go 1.26 or newer"
  [ -z "$(git status --porcelain)" ] || die "commit first: a release names its commit"
  # jemalloc gets its own flags.
  export EXTRA_CFLAGS=
  ensure_toolchain
  if [[ $(rustc --version) != "rustc $release_rust "* ]]; then
    has rustup || die "a release is built with Rust $release_rust: see https://rustup.rs"
    rustup toolchain install "$release_rust" --no-self-update --profile minimal >&2
    export RUSTUP_TOOLCHAIN=$release_rust
  fi
  # The scripts in deploy expect the build here.
  export CARGO_TARGET_DIR=$here/target
  binary=$CARGO_TARGET_DIR/release/trireme
  ensure_packages python3:python3 readelf:binutils dpkg-deb:dpkg
  rm -rf "$out"
  mkdir -p "$out"
  { echo "commit $(git rev-parse HEAD)"; rustc --version; g++ --version | sed -n 1p; getconf GNU_LIBC_VERSION; } >"$out/BUILD"
  for architecture; do
    local linked=target/static/trireme-$architecture harness=()
    if [ "$architecture" = x86_64 ]; then
      [ -x "$(rustc --print target-libdir)/../bin/llvm-profdata" ] || rustup component add llvm-tools >&2
      [ "$(id -u)" = 0 ] || die "a release for x86-64 runs a node in namespaces, which only root can make"
      test_tools "${node_packages[@]}"
      # The benchmarks record the profile.
      compile "${developer[@]}" -p tests-bench
      build_without_test_features -p jepsen --bin chaos
      native=$linked harness=(--chaos target/release/chaos)
    else
      ensure_packages aarch64-linux-gnu-g++:g++-aarch64-linux-gnu
      [ -d "$(rustc --print target-libdir --target $arm)" ] || rustup target add $arm >&2
      [ -n "${native:-}" ] || { build_without_test_features; native=$binary; }
    fi
    deploy/release-binary.sh "$architecture" "$linked"
    SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) deploy/release.py "$linked" "$out" --architecture "$architecture" --native "$native" "${harness[@]}"
  done
  say "the release is in $out"
}

cmd_vendor() { ensure_toolchain; cargo vendor --locked --sync raft/rocksdb/sources/Cargo.toml "$@"; }

hunt_planted=(env "TRIREME_BIN=$target/debug/trireme" "$target/debug/chaos" --planted)

# What tests need from the distribution: a program or a file, and its package. tests/suite/tools.py brings the rest.
python_packages=(python3:python3 '/usr/lib/python3*/ensurepip:python3-venv')
node_packages=(
  "${python_packages[@]}" /usr/lib/python3/dist-packages/grpc:python3-grpcio
  mkfs.btrfs:btrfs-progs curl:curl openssl:openssl zstd:zstd ip:iproute2 pgrep:procps
)
test_packages=(
  "${node_packages[@]}" chromium:chromium valgrind:valgrind script:bsdutils systemd-analyze:systemd shellcheck:shellcheck
  nft:nftables '/usr/lib/*/faketime/libfaketimeMT.so.1:faketime'
)

# Prints the packages of those rows whose program or file is missing.
missing_packages() {
  local row
  for row; do has "${row%:*}" || compgen -G "${row%:*}" >/dev/null || echo "${row#*:}"; done
}

ensure_packages() {
  local missing
  mapfile -t missing < <(missing_packages "$@")
  [ ${#missing[@]} = 0 ] || apt "${missing[@]}"
}

confirm_installs() {
  local missing answer tools=${XDG_CACHE_HOME:-$HOME/.cache}/trireme/test-tools
  mapfile -t missing < <(missing_packages "${test_packages[@]}")
  [ ${#missing[@]} = 0 ] || say "these tests install with apt-get, as root: ${missing[*]}"
  say "these tests keep kubectl, etcd, helm and the other programs of tests/suite/tools.py in $tools, and use Docker if it runs"
  if [ -t 0 ] && [ "${CI:-}" != true ] && { [ ${#missing[@]} != 0 ] || [ ! -d "$tools" ]; }; then
    read -r -p "Continue? [y/N] " answer
    [[ $answer = [yY]* ]] || die "nothing was installed; ./x test needs none of this"
  fi
}

test_tools() {
  (ensure_packages "$@") || say "the tests that need these packages will be skipped"
  has python3 || die "the tests need Python 3.11 or newer"
  export_tools
}

export_tools() {
  local exports
  exports=$(tests/suite/tools.py "$@")
  eval "$exports"
}

# A step that fails is recorded, and the next one runs.
step() { tests/suite/suite.py step "$@"; }

skip() {
  say "SKIPPED: $1: $2"
  printf 'skipped\t%s\t%s\n' "$1" "$2" >>"${TRIREME_TEST_RESULTS:-/dev/null}"
}

# They would lead tests to the user's cluster, backups or collector.
unset_settings() {
  local name
  for name in $(compgen -e); do
    case $name in
      TRIREME_TEST_* | TRIREME_*SEED* | TRIREME_RECORD* | TRIREME_*PREVIOUS | TRIREME_BIN | TRIREME_PEERS | TRIREME_DIST) ;;
      TRIREME_CHARTS | TRIREME_CHECK_PERF | TRIREME_COMMIT | TRIREME_GOLDEN | TRIREME_IMPORT_PODS | TRIREME_KUBECTL | TRIREME_LOG) ;;
      TRIREME_OUTER_WRAPPER | TRIREME_PLANTED_BUG | TRIREME_PYTHON | TRIREME_SCREENSHOTS) ;;
      TRIREME_* | KUBECONFIG | OTEL_* | ETCD_* | ETCDCTL_*) say "the tests ignore $name"; unset "$name" ;;
    esac
  done
}

# The masters of tests have process groups of their own, which Ctrl-C does not reach. Their environment names this run.
end_interrupted_tests() {
  grep -lszF "=$results/" /proc/[0-9]*/environ | cut -d/ -f3 | xargs -r bash -c 'kill -KILL "$@"' - 2>/dev/null || true
  exit 130
}

# Prints the packages that these arguments of cargo select, as one option a line.
selected_packages() {
  local line=" $* "
  grep -oP ' (-p ?|--package[ =])\K\S+' <<<"${line%% -- *}" | sed 's/^/--package=/' || true
}

# Whether the tests of these packages start `trireme`.
starts_masters() { [[ $(cargo tree --locked --depth=1 --prefix=none "$@") = *tests-e2e\ * ]]; }

second_tier_crates() { sed -n "s/^[a-z]/$1=&/p" tests/suite/second-tier-crates.txt; }

cmd_test() {
  local argument rest=() groups=quick,first is_dev= is_release= packages
  if [ "${1:-}" = --all ]; then
    [ $# = 1 ] || die "--all takes no arguments; select tests with ./x cargo test -p CRATE NAME"
    [ "$(id -u)" = 0 ] || die "--all needs root; ./x test does not"
    confirm_installs
  fi
  unset_settings
  ensure_toolchain
  wrap_rustc
  # The same cases in every run. `./x nightly` tries others.
  export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
  results=$(mktemp -d) idle=
  trap 'rm -rf "$results"; [ -z "$idle" ] || kill -- "-$idle" 2>/dev/null || true' EXIT
  trap end_interrupted_tests INT
  cargo_test=(cargo test --locked --config "target.$(rustc --print host-tuple).runner=['$here/tests/suite/groups.sh']")
  mapfile -t first_tier < <(echo --workspace; second_tier_crates --exclude)
  if [ "${1:-}" = --all ]; then test_all; return; fi

  mapfile -t packages < <(selected_packages "$@")
  for argument; do
    case $argument in
      --dev) is_dev=1 ;;
      --quick) is_dev=1 groups=quick ;;
      -r | --release) is_release=1 ;;
      --all) die "--all takes no arguments; select tests with ./x cargo test -p CRATE NAME" ;;
      *) rest+=("$argument") ;;
    esac
  done
  local build=("${product[@]}") choose=choose_binary
  if [ -z "$is_release" ] && [[ -n $is_dev || ${#packages[@]} != 0 ]]; then
    build=("${developer[@]}") choose=choose_dev_binary groups+=,planted
  fi

  if [ ${#packages[@]} = 0 ]; then
    [[ $groups != *first* ]] || "$choose"
    compile "${build[@]}" "${first_tier[@]}" --tests
    test_groups "$groups" "${build[@]}" "${first_tier[@]}" "${rest[@]}"
  else
    if [[ $groups = *first* ]] && starts_masters "${packages[@]}"; then "$choose"; fi
    test_groups "$groups" "${build[@]}" "${rest[@]}"
  fi
}

# Runs these groups of tests/suite/groups.sh. It does without Python, as `./x up` does.
test_groups() {
  local groups=$1 code=0
  shift
  [[ " $* " = *' --no-fail-fast '* ]] || set -- --no-fail-fast "$@"
  touch "$results"/{skips,list}
  TRIREME_TEST_GROUPS=$groups TRIREME_TEST_LIST=$results/list TRIREME_TEST_RESULTS=${TRIREME_TEST_RESULTS:-$results/skips} \
    "${cargo_test[@]}" "$@" || code=$?

  sed 's/^skipped/SKIPPED/; s/\t/: /g' "$results/skips"
  [ "$code" = 0 ] || die "tests failed: see above"
  [ -s "$results/list" ] || die "no test of this tier matches; ./x cargo test -p CRATE NAME runs any test"
  say "none of $(wc -l <"$results/list") tests failed"
}

# The crates whose tests need the developer's build to find all that they can: for the assertions of openraft and of clap, for
# overflow checks, or for planted bugs.
asserting_crates=('raft-*' panic-boundary planted-bugs tests-fuzz tests-sim trireme)

test_all() {
  ensure_packages python3:python3
  export TRIREME_TEST_RESULTS=$results/all
  touch "$results"/{all,idle}
  mapfile -t asserting < <(printf -- '--package=%s\n' "${asserting_crates[@]}"; second_tier_crates --package)
  # Downloads leave the processors to the build.
  (test_tools "${test_packages[@]}"; export_tools --suite) &
  [ -n "${TRIREME_BIN:-}" ] || step "compile the product" ./x build
  choose_binary
  wait $!
  test_tools "${test_packages[@]}"
  export_tools --suite

  # These need only the product, and mostly wait. The other tests are compiled meanwhile.
  start_in_idle_time compile_tests > >(show_progress) 2>&1
  step "real containers and their network, on two nodes" tests/machines/main.py test
  step "a restore on an installed machine" tests/machines/main.py lifecycle test_a_lost_machine_returns_with_its_database
  # With the previous release, this seed upgrades five masters one by one, and adds two removed ones again.
  step "Compose: the manual's steps, and a walk" tests/compose/main.py manual fleet upgrade walk --seed 9
  step "the tests of the suite's own scripts" tests/suite/unittests.py tests/suite
  wait "$idle"

  start_in_idle_time idle_steps >"$results/output" 2>&1
  step "./x test" ./x test
  test_step "the other end-to-end tests, and those that need root" second \
    "${product[@]}" "${first_tier[@]}" "${asserting_crates[@]/#/--exclude=}" --tests
  test_step "raft/, the simulator and the harnesses, with assertions" quick,first,second "${developer[@]}" "${asserting[@]}" --tests
  test_step "a planted panic in the controllers" planted "${developer[@]}" -p trireme-controllers --test plans
  touch "$results/cargo-is-free"
  if [ "$TRIREME_BIN" -ef "$binary" ]; then
    step "the instructions of a create, stage by stage" "$target/debug/tests-bench" instructions
  else
    skip instructions "TRIREME_BIN is not the binary of ./x build"
  fi
  step "ten kills of all masters under load" "$target/debug/tests-bench" crash --crashes 10
  step "planted bugs in the black box" "${hunt_planted[@]}" --sample
  wait "$idle"
  idle=
  cat "$results/output"
  cat "$results/idle" >>"$TRIREME_TEST_RESULTS"

  # Large objects fill the store soonest, and controllers add to these.
  step "a round of the memory search" "$target/debug/sweep" memory --seed 1 --kind Deployment --shape padded --bytes 120000
  step "lists of large objects that need conversion" "$target/debug/sweep" memory --seed 31 --phases fill,verbs --verb 'list in v'
  step "broken clients beside healthy ones" "$target/debug/sweep" memory --seed 1 --accidents large-client,reading-webhook,hung-admission,hung-conversion,paused-etcd,leaked-etcd-streams,leaked-rest-connections,hung-audit
  # Last and alone: their masters fill two cores.
  step "machines that stay off, and closed ports" "$target/debug/chaos" --sample --minutes 0.4 --masters 3 --seed 1 --nemesis machines-off,closed-ports
  step "half a minute of faults on three masters, and half a minute on five" "$target/debug/chaos" --sample --minutes 1 --seed 1
  tests/suite/suite.py report
}

# test_step NAME GROUPS CARGO_OPTION...
test_step() { step "$1" env "TRIREME_TEST_GROUPS=$2" "${cargo_test[@]}" --no-fail-fast "${@:3}"; }

# Starts a function of this script in the background, with results of its own.
start_in_idle_time() {
  local context
  context=$(declare -p cargo_test results progress product developer first_tier asserting; declare -f step test_step "$1")
  TRIREME_TEST_RESULTS=$results/idle tests/suite/idle.sh bash -c "$context; $1" &
  idle=$!
}

compile_tests() {
  local build=(env "${progress[@]}" cargo build --locked)
  step "compile the tests of the product's build" "${build[@]}" "${product[@]}" "${first_tier[@]}" --tests
  step "compile the developer's build" "${build[@]}" "${developer[@]}" "${asserting[@]}" --bins --tests
}

idle_steps() {
  test_step "the simulator's sweeps" idle "${developer[@]}" "${asserting[@]}" --tests
  [ -n "${TRIREME_TEST_BESIDE:-}" ] || return 0
  # This command may hold cargo's lock for long, so it waits until the last `cargo test` has released it.
  until [ -e "$results/cargo-is-free" ]; do sleep 1; done
  step "$TRIREME_TEST_BESIDE" sh -c "$TRIREME_TEST_BESIDE"
}

nightly_parts=(suite durations model sim sweep fuzz chaos lifecycle application migrate vm conformance compare etcd clients charts rig bench soak)

cmd_nightly() {
  local seed part
  seed=$((RANDOM << 15 | RANDOM))
  if [ "${1:-}" = --seed ]; then
    [[ ${2:-} =~ ^(0|[1-9][0-9]{0,17})$ ]] || die "--seed must be a number of at most 18 digits"
    seed=$2
    shift 2
  fi
  [ $# -gt 0 ] || set -- "${nightly_parts[@]}"
  for part; do declare -F "nightly_$part" >/dev/null || die "no such part: $part; there are: ${nightly_parts[*]}"; done
  say "to repeat this run: ./x nightly --seed $seed $*"
  unset_settings
  ensure_packages python3:python3
  results=$(mktemp)
  trap 'rm -f "$results"' EXIT
  export TRIREME_TEST_RESULTS=$results
  # Each part has a process of its own, so that what it exports does not reach the next.
  if [ $# = 1 ]; then "nightly_$1"; else for part; do attempt ./x nightly --seed "$seed" "$part"; done; fi
  tests/suite/suite.py report || die "FAILED: ./x nightly --seed $seed $*"
}

attempt() { step "$*" "$@"; }

nightly_suite() {
  export TRIREME_BUILD_PREVIOUS=1
  test_tools "${test_packages[@]}"
  export_tools --peers etcd etcdctl etcdutl
  attempt env TRIREME_TEST_{LONG,GO,CLIENTS}=1 {PROPTEST_RNG,TRIREME_DAMAGE,TRIREME_BACKUP}_SEED="$seed" \
    TRIREME_UNDO_SEEDS="$seed..$((seed + 20))" ./x test --all
  attempt ./x machines test --runtime containerd2
  attempt ./x test --dev
  attempt tests/planted/recorded.sh
}

# Limits on time need a quiet machine, so one test runs at a time.
nightly_durations() {
  attempt env TRIREME_TEST_DURATIONS=1 ./x cargo test --locked -p raft-node --test clusters -- --test-threads=1
  attempt env TRIREME_TEST_DURATIONS=1 ./x machines test a_balancer_moves
  attempt ./x bench crash --crashes 10 --check
  attempt ./x bench failover --check
  prepare_comparison
  attempt env TRIREME_CHECK_PERF=1 ./x cargo test --locked -p tests-e2e etcdctl_check_perf
}

nightly_model() { attempt env TRIREME_TEST_LARGE_MODEL=1 ./x cargo test --locked -p raft-membership; }

nightly_sim() {
  local script
  attempt ./x sim --from "$seed" --seconds 1200
  attempt ./x sim --from "$seed" --seconds 600 --model
  for script in kill-in-install late-answers spare-follower lasting failover disk-loss damage member-changes; do
    attempt ./x sim --from "$seed" --seconds 300 --script "$script"
  done
}

nightly_sweep() {
  attempt ./x sweep --seed "$seed"
  attempt env TOKIO_WORKER_THREADS=64 ./x sweep memory --seed "$seed" --minutes 15 --wait-limit-ms 1000
  attempt ./x sweep memory --seed "$((seed + 100))" --minutes 15 --wait-limit-ms 1000
  attempt ./x sweep memory --seed "$seed" --minutes 30 --wait-limit-ms 1000 --memory-mib 1024
}

nightly_chaos() {
  attempt ./x chaos --seed "$seed" --minutes 40
  attempt ./x chaos --seed "$seed" --lasting 5
  attempt ./x chaos nodes --seed "$seed"
  attempt ./x planted
  attempt env TRIREME_BUILD_PREVIOUS=1 ./x compose chaos registry
}

nightly_fuzz() {
  local file
  for file in tests/fuzz/src/targets/*.rs; do
    [[ $file = */mod.rs ]] || attempt ./x fuzz "$(basename "$file" .rs)" 300
  done
}

nightly_lifecycle() { attempt env TRIREME_BUILD_PREVIOUS=1 TRIREME_SETTINGS_SEED="$seed" ./x machines lifecycle; }

nightly_application() {
  attempt env TRIREME_BUILD_PREVIOUS=1 ./x machines application --seed "$seed"
  # That run installs the previous release. This one has today's joins and volumes.
  attempt ./x machines application --seed "$seed" restart cut-primary undo restore
}

nightly_migrate() {
  attempt ./x machines migrate
  attempt ./x machines migrate --control-planes 3
}

nightly_vm() { attempt ./x vm test; }

nightly_conformance() {
  test_tools "${node_packages[@]}"
  attempt ./x machines conformance all --jobs 12
}

nightly_compare() {
  prepare_comparison
  attempt ./x upstream check
  attempt ./x kubediff --seed "$seed"
  attempt ./x ctrldiff --seed "$seed"
  attempt ./x machines compare --kubelet "$(tests/conformance/build.sh kubelet)"
}

nightly_etcd() { attempt ./x etcd; }

nightly_clients() {
  ensure_packages '/usr/lib/postgresql/*/bin/postgres:postgresql'
  attempt ./x clients
  attempt env TRIREME_BUILD_PREVIOUS=1 ./x compose demo walk --seed "$seed" --walks 5
}

nightly_charts() {
  test_tools "${node_packages[@]}"
  attempt ./x charts
  [ -z "${TRIREME_CHARTS:-}" ] || attempt ./x charts "$TRIREME_CHARTS"
}

nightly_rig() {
  attempt ./x rig rack zones limit regions home
  attempt ./x rig -only start,faults,burst -programs trireme zones
}

# tests/bench/tests runs the other benchmarks.
nightly_bench() {
  prepare_comparison
  # A hosted runner's disk does not hold three stores of the default size.
  attempt ./x bench figures -gigabytes 1
  attempt ./x bench node
  attempt ./x bench service
  attempt ./x machines footprint
  attempt ./x chaos nodes --beside-stock
}

nightly_soak() { attempt ./x bench soak; }

cmd_planted() {
  ensure_toolchain
  chaos_tools
  build_planted
  "${hunt_planted[@]}"
}

cmd_verify() {
  ensure_toolchain
  cargo fmt --all --check
  ensure_packages "${python_packages[@]}" shellcheck:shellcheck
  tests/suite/lint.py
  cargo clippy --locked "${developer[@]}" --workspace --all-targets --quiet -- -D warnings
  # As a step of `./x test --all`, which runs these itself.
  [ -n "${TRIREME_TEST_RESULTS:-}" ] || cmd_cargo test --locked --quiet -p tests-tidy
  ensure_cargo_deny
  cargo deny --locked check --hide-inclusion-graph licenses bans sources
  # Advisories come from a database on the network, which a build machine may not reach.
  if cargo deny fetch db >/dev/null 2>&1; then cargo deny --locked check --hide-inclusion-graph advisories
  else say "the advisory database is out of reach: known vulnerabilities were not checked"; fi
}

cmd_fix() {
  ensure_toolchain
  cargo clippy "${developer[@]}" --workspace --all-targets --fix --allow-dirty --allow-staged --quiet || true
  cargo fmt --all
}

cmd_bench() {
  case ${1:-} in figures) bench_figures "${@:2}" ;; soak) bench_figures "$@" ;; esac
  if [ "${1:-}" = service ]; then cmd_machines bench "${@:2}"; return; fi
  if [ "${1:-}" = node ]; then asks_for_help "$@" || choose_binary; exec tests/machines/node_bench.py "${@:2}"; fi
  choose_binary
  compile "${product[@]}" -p tests-bench
  "$target/release/tests-bench" "$@"
}

bench_figures() {
  has go || die "these benchmarks need Go 1.26 or newer"
  CGO_ENABLED=0 go -C tests/bench/go build -buildvcs=false -o "$here/target/bench/" .
  case ${*: -1} in -h | -help | --help | -list) exec target/bench/bench "$@" ;; esac
  CGO_ENABLED=0 go -C tests/bench/go/workload build -buildvcs=false -o "$here/target/bench/" .
  export_tools --peers etcd etcdctl etcdutl
  prepare_reference kube-{apiserver,controller-manager,scheduler}
  [ "${1:-}" = soak ] || choose_library_drivers
  exec target/bench/bench "$@"
}

# What the shapes of the libraries for Rust and Python run, unless the variables name it.
choose_library_drivers() {
  [ -n "${TRIREME_BENCH_RUST:-}" ] || compile "${product[@]}" -p tests-bench
  [ -n "${TRIREME_BENCH_PYTHON:-}" ] || python3 -m pip install --quiet --no-deps --upgrade --target=target/bench/python api/client/python >&2
  TRIREME_BENCH_RUST=$(realpath "${TRIREME_BENCH_RUST:-$target/release/tests-bench}")
  TRIREME_BENCH_PYTHON=$(realpath "${TRIREME_BENCH_PYTHON:-target/bench/python}")
  export TRIREME_BENCH_RUST TRIREME_BENCH_PYTHON
}

cmd_rig() {
  has go || die "the rig needs Go 1.25 or newer"
  export RIG=$here/tests/rig BUILT=$here/target/rig
  CGO_ENABLED=0 go -C "$RIG" build -buildvcs=false -o "$BUILT/rig" .
  [ $# != 0 ] || exec "$BUILT/rig"
  prepare_comparison
  export_tools --peers etcd
  TRIREME=$TRIREME_BIN ETCD=$TRIREME_PEERS/etcd exec "$BUILT/rig" "$@"
}

cmd_ctrldiff() { prepare_reference kube-{apiserver,controller-manager,scheduler}; PYTHONPATH=$here/tests exec python3 -m ctrldiff "$@"; }
cmd_kubediff() {
  has go || die "the reference, kube-apiserver, is built with Go 1.27 or newer"
  prepare_reference kube-apiserver; PYTHONPATH=$here/tests exec python3 -m kubediff "$@"; }

# Beside an older Kubernetes than Trireme follows, each new seed finds more of what Kubernetes itself has changed.
prepare_reference() {
  local program path
  prepare_comparison
  for program; do
    has go && path=$(tests/conformance/build.sh "$program") || { skip "$program" "Go did not build it, so the reference is an older one"; return; }
  done
  PATH=${path%/*}:$PATH
}

cmd_upstream() {
  tests/upstream/run.sh "$@"
  [ "$1" = record ] || return 0
  local reference
  reference=$(tests/conformance/build.sh kube-apiserver)
  test_tools "${node_packages[@]}"
  PATH=${reference%/*}:$PATH PYTHONPATH=$here/tests exec python3 -m kubediff.record
}

cmd_etcd() {
  has go || die "etcd's tests need Go 1.26 or newer"
  prepare_comparison; exec tests/suite/etcd_tests.py "$@"; }

cmd_clients() {
  has go || die "these tests need Go 1.26 or newer"
  prepare_comparison
  build_planted
  TRIREME_CHAOS=$target/debug/chaos exec tests/clients/main.py "$@"
}

cmd_compose() {
  prepare_comparison
  [[ " $* " != *' '@(chaos|registry)' '* ]] || build_planted
  TRIREME_CHAOS=$target/debug/chaos exec tests/compose/main.py "$@"
}

prepare_comparison() {
  choose_binary
  test_tools "${node_packages[@]}"
}

cmd_machines() {
  has python3 && has ip && has pgrep || apt python3 iproute2 procps
  if [ "${1:-}" != in ] && asks_for_help "$@"; then exec tests/machines/main.py "$@"; fi
  case ${1:-} in test | lifecycle | record | application | footprint | migrate | conformance | compare | up | bench) choose_binary ;; esac
  if [ "${1:-}" = test ]; then test_tools "${node_packages[@]}"; fi
  case ${1:-} in lifecycle | record | application | footprint | migrate) test_tools "${test_packages[@]}" ;; esac
  tests/machines/main.py "$@"
}

cmd_vm() {
  [ "${1:-}" = test ] || die "usage: ./x vm test [one_machine|three_machines|one_node|two_nodes|cgroups]"
  ensure_packages qemu-system-x86_64:qemu-system-x86 mmdebstrap:mmdebstrap ssh:openssh-client mke2fs:e2fsprogs
  test_tools "${node_packages[@]}" systemctl:systemd
  choose_binary
  tests/machines/main.py vm "${@:2}"
}

cmd_sim() {
  compile "${developer[@]}" -p tests-sim
  "$target/debug/sim" "$@"
}

cmd_sweep() {
  if [ "${1:-}" = memory ]; then
    ensure_packages ip:iproute2
    [[ " $* " = *' --binary'* ]] || choose_binary
  fi
  compile "${product[@]}" -p tests-sweep
  "$target/release/sweep" "$@"
}

cmd_fuzz() {
  [ "${1:-mod}" != mod ] && [ -f "tests/fuzz/src/targets/$1.rs" ] || die "name a target: ./x fuzz --help lists them"
  ensure_toolchain
  local host coverage=(-Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares})
  host=$(rustc --print host-tuple)
  # With --target, build scripts are not instrumented. The dev profile makes an overflow a panic.
  RUSTFLAGS="-Copt-level=1 -Cdebug-assertions -Cpasses=sancov-module ${coverage[*]}" \
    compile --target "$host" --target-dir target/fuzz -p tests-fuzz --features libfuzzer
  mkdir -p "target/fuzz/$1/corpus"
  cd "target/fuzz/$1"
  # Inputs are small: ten seconds or a gigabyte are out of proportion. tests/fuzz/src/allocator.rs limits single allocations.
  "../$host/debug/fuzz" -timeout=10 -rss_limit_mb=1024 -print_final_stats=1 -max_total_time="${2:-60}" corpus
}

# What some faults need; without it they are skipped.
chaos_tools() {
  has ip && compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' >/dev/null && return
  (apt iproute2 faketime) || say "iproute2 and faketime could not be installed: some faults are skipped"
}

cmd_chaos() {
  # A user's command runs where the user is, and its arguments are not ours.
  local line=" $* "
  chaos_tools
  if [ "${1:-}" = nodes ]; then choose_binary; exec tests/machines/node_faults.py "${@:2}"; fi
  if [ "${1:-}" = release ] || [[ "${line%% -- *} " == *" --compose "* ]]; then
    [ "$1" != release ] || shift
    choose_binary
  elif [[ $line = *" -- "* ]]; then
    [ ! -x "$dev_binary" ] || TRIREME_BIN=${TRIREME_BIN:-$dev_binary}
    choose_binary
    say "the masters run $TRIREME_BIN"
  else
    [[ $line = *[\ =]list\ * ]] || choose_dev_binary
    compile "${developer[@]}" -p jepsen
    exec "$target/debug/chaos" "$@"
  fi
  compile "${product[@]}" -p jepsen
  [[ $line != *" -- "* ]] || cd "$caller"
  exec "$target/release/chaos" "$@"
}

cmd_conformance() { TRIREME_BIN=${TRIREME_BIN:-$binary} tests/conformance/run.sh "$@"; }

cmd_charts() { choose_binary; tests/charts/run.sh "$@"; }

cmd_image() {
  has docker || apt docker.io docker-compose
  docker info >/dev/null 2>&1 || die "no docker engine answers: start it (systemctl start docker, or as root: dockerd &)"
  [ -n "${TRIREME_BIN:-}" ] || build_without_test_features
  TRIREME_BIN=${TRIREME_BIN:-$binary}
  choose_binary
  if [ "${1:-}" = --chaos ]; then
    shift
    ensure_packages ip:iproute2
    build_without_test_features -p jepsen --bin chaos
    deploy/docker/chaos-context.sh "$target/release/chaos" target/chaos-image
    docker build --quiet --tag "${1:-trireme:dev}-chaos" --file deploy/docker/chaos.Dockerfile target/chaos-image
  fi
  deploy/docker/context.sh "$TRIREME_BIN" target/image
  docker build --quiet --tag "${1:-trireme:dev}" --file deploy/docker/Dockerfile target/image
  deploy/node-tools.sh "$node_tools" || { say "without containerd's packages there is no image for --profile containers"; return; }
  deploy/docker/node-context.sh "$node_tools" target/node-image
  docker build --quiet --tag "${1:-trireme:dev}-node" --build-arg "BASE=${1:-trireme:dev}" --file deploy/docker/node.Dockerfile target/node-image
}

cmd_cargo() {
  local packages line=" $* "
  ensure_toolchain
  wrap_rustc
  line="${line%% -- *} "
  mapfile -t packages < <(selected_packages "$@"; [[ $line != *' --workspace '* ]] || echo --workspace)
  if [[ ${1:-} = @(b|build|c|check|clippy|t|test) && ${#packages[@]} != 0 && $line != *' '@(-r|--release|--profile|--manifest-path)[\ =]* ]]; then
    if [[ $1 = t* ]] && starts_masters "${packages[@]}"; then choose_dev_binary; fi
    set -- "$1" "${developer[@]}" "${@:2}"
  fi
  cargo "$@"
}

# Prints a section of the help: that of a command, or the list of all.
cmd_help() {
  declare -F "cmd_${1:-help}" >/dev/null || die "no such command: $1"
  awk -v name="${1:-help}" '/^== / { is_shown = index($0 " ", " " name " "); next } is_shown' docs/reference/x.txt
}

asks_for_help() {
  local line=" $* "
  [[ "${line%% -- *} " = *' '@(-h|-help|--help)' '* ]]
}

# A clean checkout is built once: what incremental builds keep would only cost time.
[ "${CI:-}" != true ] || export CARGO_INCREMENTAL=0

command=${1:-help}
shift || true
case $command in -h | --help) command=help ;; esac
declare -F "cmd_$command" >/dev/null || { cmd_help >&2; die "no such command: $command"; }
# The subcommands of these three print their own help.
if asks_for_help "$@" && [[ $command != @(bench|cargo|machines) || $1 = @(-h|-help|--help) ]]; then cmd_help "$command"; exit; fi
"cmd_$command" "$@"
