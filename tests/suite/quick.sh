#!/bin/sh
# Cargo's runner for `./x test --quick`. It runs a test binary, unless that starts clusters or takes over 20 s.
case $CARGO_PKG_NAME/${1##*/} in
  tests-e2e/* | tests-bench/* | tests-sim/* | tests-sweep/* | jepsen/* | \
    raft-node/clusters-* | raft-backup/format-* | raft-log/storage-* | server-rule-planner/rules-*)
    echo "left out by --quick" ;;
  *) exec "$@" ;;
esac
