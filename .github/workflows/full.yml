name: Full checks

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      member-seeds:
        description: The number of seeds in the part `members`
        default: "1000"

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: .ci/full --list | jq --raw-input --null-input --raw-output '"parts=\([inputs])"' >>"$GITHUB_OUTPUT"

  full:
    name: ${{ matrix.part }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The checks of compatibility build earlier releases.
          fetch-depth: 0
      - run: rustup default 1.100.1
      # The steps that need zig, PostgreSQL 18 or Jedis get them from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          post-cleanup: none
      # Tests start the binary as other users and in user namespaces, where even root cannot enter a private home directory.
      - run: chmod o+x "$HOME"
      # A runner has no Kubernetes cluster.
      - run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" "CARGO_HOME=$HOME/.cargo" "MEMBER_SEEDS=$MEMBER_SEEDS" ALLOW_SKIPS=kubernetes .ci/full ${{ matrix.part }}
        env:
          MEMBER_SEEDS: ${{ inputs.member-seeds }}
      # A job also succeeds after a skip that is allowed, and this shows the difference.
      - if: always()
        run: cat target/full/${{ matrix.part }} >>"$GITHUB_STEP_SUMMARY"
