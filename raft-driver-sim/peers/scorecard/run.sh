#!/usr/bin/env bash
# Compares the elections of raft-core with those of the `raft` crate. Options: --quick, --json.
set -euo pipefail
cd "$(dirname "$0")/.."

# shellcheck source=raft-driver-sim/peers/protoc.sh
. ./protoc.sh
exec cargo run --release --locked -p scorecard -- "$@"
