#!/usr/bin/env bash
# Each test function in README.md's record must fail with each of its planted bugs. Their names begin with a capital.
set -euo pipefail
cd "$(dirname "$0")/../.."
rows=$(sed -nE 's/^\| \S+::(\w+). \| ([A-Z].+) \|$/\1 \2/p' tests/planted/README.md | tr -d ,)
[ -n "$rows" ] || { echo "tests/planted/README.md records no test" >&2; exit 1; }

code=0
while read -r test bugs; do
  for bug in $bugs; do
    output=$(TRIREME_PLANTED_BUG=$bug ./x cargo test --locked --workspace --tests "$test" 2>&1 </dev/null) || true
    if grep -q "$test \.\.\. FAILED" <<<"$output"; then
      echo "$test fails with $bug"
    else
      printf '%s\n%s does not fail with %s\n' "$(tail -n 20 <<<"$output")" "$test" "$bug" >&2
      code=1
    fi
  done
done <<<"$rows"
exit "$code"
