# The README's commands on macOS and Windows. These jobs have not run yet.
name: Other systems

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
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.100.1
      - run: cargo run --locked --bin raft -- demo
      - run: cargo test --locked --no-fail-fast --workspace

  windows:
    runs-on: windows-2025
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.100.1
      - run: cargo run --locked -p raft-files --example one_thread
      - run: cargo test --locked --no-fail-fast --workspace --exclude raft-cli --no-default-features --features replication
