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
  # Not the client libraries for Go and Python: their versions are the lowest that users may have.
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule:
      interval: monthly
