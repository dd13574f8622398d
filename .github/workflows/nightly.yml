name: Nightly
on:
  schedule:
    - cron: 17 2 * * *
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of a run to repeat
permissions:
  contents: read
jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        part: [suite, sim, sweep, chaos]
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      # Nodes need namespaces, and a /tmp that is not an overlay.
      options: --privileged --init --volume /tmp
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # Earlier releases are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/cache@v4
        with:
          path: ~/.cache/trireme
          key: nightly-${{ matrix.part }}-${{ hashFiles('raft/rocksdb/**', 'tests/suite/*.py', 'x') }}
          restore-keys: nightly-${{ matrix.part }}-
      - run: ./x nightly ${SEED:+--seed "$SEED"} "$PART"
        env:
          SEED: ${{ inputs.seed }}
          PART: ${{ matrix.part }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: histories-${{ matrix.part }}
          path: target/chaos
          if-no-files-found: ignore
