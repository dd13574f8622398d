name: Release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
env:
  # The host of the site's container registry, which no context of a workflow names.
  REGISTRY: ${{ vars.REGISTRY }}
jobs:
  test:
    uses: ./.github/workflows/ci.yml
  build:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      # Nodes need namespaces, and a /tmp that is not an overlay. The setup action frees disk space in /host/usr.
      # The simulator and the rig keep their stores in /dev/shm, for which Docker's default is 64 MB.
      options: --privileged --init --volume /tmp --volume /usr:/host/usr --shm-size=4g
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that Cargo.toml and the changelog have the tag's version
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -Fx "## ${GITHUB_REF_NAME#v}" CHANGELOG.md
      - uses: ./.github/actions/setup
      - run: ./x release
        env:
          TRIREME_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
      - if: always()
        run: df -h .
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: target/dist
          if-no-files-found: error
  # The published binary is compiled differently from the one that CI tests, and a compiler's bugs depend on that.
  test-artifact:
    needs: build
    # Each is a job, so that one can be run again alone.
    strategy:
      fail-fast: false
      matrix:
        command:
          - ./x test --all
          - ./x machines test --runtime containerd2
          - ./x machines lifecycle test_release test_upgrade upgrade_from a_downgrade
          - ./x chaos release --minutes 10
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      # Nodes need namespaces, and a /tmp that is not an overlay. The setup action frees disk space in /host/usr.
      # The simulator and the rig keep their stores in /dev/shm, for which Docker's default is 64 MB.
      options: --privileged --init --volume /tmp --volume /usr:/host/usr --shm-size=4g
    timeout-minutes: 360
    env:
      TRIREME_BIN: target/artifact/trireme
      TRIREME_DIST: target/dist
      TRIREME_BUILD_PREVIOUS: 1
      TRIREME_TEST_CLIENTS: 1
    steps:
      - uses: actions/checkout@v5
        with:
          # The previous release is built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      # CI's cache on the main branch has the previous release.
      - uses: actions/cache/restore@v5
        with:
          path: ~/.cache/trireme
          key: ci-${{ hashFiles('raft/rocksdb/**', 'tests/suite/*.py', 'x') }}
          restore-keys: ci-
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: target/dist
      - name: Restore the modes, which an artifact does not keep
        run: |
          chmod +x target/dist/trireme-*-linux-amd64 target/dist/install.sh
          install -D target/dist/trireme-*-linux-amd64 "$TRIREME_BIN"
      - run: ${{ matrix.command }}
  # The jobs that can write run no code of the dependencies.
  publish:
    # Last, so that a public release has all its parts.
    needs: [images, go-module]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      # A private repository needs GitHub Enterprise Cloud for this.
      - if: ${{ !github.event.repository.private }}
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: dist/*
      - name: Publish the files with the changelog's section
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { inside = ($2 == version); next } inside' CHANGELOG.md >notes.md
          [ -z "$REGISTRY" ] || echo "For Compose: \`TRIREME_IMAGE=$REGISTRY/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}\`" >>notes.md
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes-file notes.md --prerelease="$IS_PRERELEASE"
        env:
          GH_TOKEN: ${{ github.token }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
  images:
    needs: [test, test-artifact]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - name: Push the images under this repository's name
        run: |
          [ -n "$REGISTRY" ] || { echo "::warning::No image was pushed: set the repository variable REGISTRY"; exit 0; }
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          deploy/push-images.sh dist "$REGISTRY/$GITHUB_REPOSITORY"
        env:
          TOKEN: ${{ github.token }}
  go-module:
    needs: [test, test-artifact]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - name: Tag the Go module under this repository's address
        run: |
          tag=$(deploy/go-module.sh "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$GITHUB_REF_NAME")
          git push origin "refs/tags/$tag"
