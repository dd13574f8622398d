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
  - package-ecosystem: gomod
    directory: /api/client/go
    schedule:
      interval: monthly
  - package-ecosystem: pip
    directory: /api/client/python
    schedule:
      interval: monthly
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule:
      interval: monthly
