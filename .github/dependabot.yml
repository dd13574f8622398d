version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: weekly
    groups:
      compatible:
        update-types: [minor, patch]
        # Consensus and storage get pull requests of their own.
        exclude-patterns: ["openraft*", "*rocksdb*"]
    ignore:
      # Held: docs/decisions/project/libraries.md.
      - dependency-name: idna_adapter
  - package-ecosystem: gomod
    directories: [/deploy/pinned-runtime/containerd, /deploy/pinned-runtime/runc]
    schedule:
      interval: weekly
    # Go marks a tool's module as indirect, and Dependabot skips those by default.
    allow:
      - dependency-name: github.com/containerd/containerd/v2
        dependency-type: all
      - dependency-name: github.com/opencontainers/runc
        dependency-type: all
    ignore:
      - dependency-name: "*"
        update-types: [version-update:semver-major, version-update:semver-minor]
  # Not the client libraries for Go and Python: their versions are the lowest that users may have.
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule:
      interval: monthly
