name: Set up
description: Installs what ./x uses and does not install itself, in a container of Debian with Rust.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.26"
        cache: false
    - uses: actions/setup-node@v5
      with:
        node-version: 24
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        rustup component add clippy rustfmt
        apt-get update
        apt-get install --yes --no-install-recommends default-jdk-headless maven zstd
        # The runner's Docker engine cannot see this container's files. Without an engine, the tests start their own.
        echo DOCKER_HOST=unix:///run/no-engine.sock >>"$GITHUB_ENV"
    # A cgroup of version 2 has either processes or children with limits, and nodes need the latter.
    # runc starts later steps in the cgroup of process 1.
    - shell: bash
      run: |
        cd /sys/fs/cgroup
        [ -e cgroup.type ] || exit 0
        mkdir -p job
        mapfile -t processes <cgroup.procs
        for process in "${processes[@]}"; do echo "$process" >job/cgroup.procs || [ ! -e "/proc/$process" ]; done
        sed -E 's/[^ ]+/+&/g' cgroup.controllers >cgroup.subtree_control
