name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # A newer clippy has new warnings.
      - run: rustup default 1.100.1
      # Without micromamba, cargo-deny must be compiled.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          post-cleanup: none
      # Tests start the binary as other users and in user namespaces, where even root cannot enter a private home directory.
      - run: chmod o+x "$HOME"
      # Only root can install the tools and make network namespaces. For other users, .ci/run skips those steps.
      - run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" "CARGO_HOME=$HOME/.cargo" .ci/run
