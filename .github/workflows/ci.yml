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
      # Nodes need namespaces, and a /tmp that is not an overlay.
      options: --privileged --init --volume /tmp
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/cache@v4
        with:
          path: ~/.cache/trireme
          key: ci-${{ hashFiles('raft/rocksdb/**', 'tests/suite/*.py', 'x') }}
      - run: .ci/run
