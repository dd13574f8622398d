name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      # Nodes need namespaces, and a /tmp that is not an overlay. The setup action frees disk space in /host/usr.
      # The simulator and the rig keep their stores in /dev/shm, for which Docker's default is 64 MB.
      options: --privileged --init --volume /tmp --volume /usr:/host/usr --shm-size=4g
    # Without the cache, the previous release is built first.
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          # The previous release is built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/cache@v5
        with:
          path: ~/.cache/trireme
          key: ci-${{ hashFiles('raft/rocksdb/**', 'tests/suite/*.py', 'x') }}
          restore-keys: ci-
      - run: .ci/run
        env:
          TRIREME_BUILD_PREVIOUS: 1
      - if: always()
        run: df -h .
