name: Nightly
on:
  schedule:
    - cron: 17 2 * * 0
    - cron: 17 2 * * 1-6
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of a run to repeat
permissions:
  contents: read
jobs:
  build:
    # A private repository pays for its runners, so it runs only on Sundays.
    if: ${{ !github.event.repository.private || github.event.schedule != '17 2 * * 1-6' }}
    runs-on: ubuntu-24.04
    container: rust:1.95.0-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: ./x build
      - uses: actions/upload-artifact@v6
        with:
          name: binary
          path: target/release/trireme
          if-no-files-found: error
          retention-days: 7
  nightly:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        part: [suite, durations, model, sim, sweep, fuzz, chaos, lifecycle, application, migrate, vm, conformance, compare, etcd, clients, charts, rig, bench, soak]
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      # Nodes need namespaces, and a /tmp that is not an overlay. The setup action frees disk space in /host/usr.
      # The simulator and the rig keep their stores in /dev/shm, for which Docker's default is 64 MB.
      options: --privileged --init --volume /tmp --volume /usr:/host/usr --shm-size=4g
    timeout-minutes: 360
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
          key: nightly-${{ matrix.part }}-${{ hashFiles('deploy/pinned-runtime/**', 'raft/rocksdb/**', 'tests/suite/*.py', 'x') }}
          restore-keys: nightly-${{ matrix.part }}-
      - uses: actions/download-artifact@v7
        with:
          name: binary
          path: target/artifact
      # The suite counts instructions only in its own build, and chaos needs the assertions of the dev profile.
      - if: matrix.part != 'suite' && matrix.part != 'chaos'
        run: |
          chmod +x target/artifact/trireme
          echo "TRIREME_BIN=$PWD/target/artifact/trireme" >>"$GITHUB_ENV"
      - if: matrix.part == 'charts' && vars.CHARTS_URL != ''
        run: |
          curl --fail --location "$CHARTS_URL" | tar -xz --one-top-level=/tmp/charts
          echo TRIREME_CHARTS=/tmp/charts >>"$GITHUB_ENV"
        env:
          CHARTS_URL: ${{ vars.CHARTS_URL }}
      - run: ./x nightly ${SEED:+--seed "$SEED"} "$PART"
        env:
          SEED: ${{ inputs.seed }}
          PART: ${{ matrix.part }}
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: histories-${{ matrix.part }}
          path: |
            target/chaos
            target/conformance
            target/etcd-tests
            target/fuzz/*/crash-*
            target/fuzz/*/oom-*
            target/fuzz/*/timeout-*
          if-no-files-found: ignore
