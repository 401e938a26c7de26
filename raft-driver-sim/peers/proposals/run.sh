#!/usr/bin/env bash
# Prints the instructions that three members spend on a proposal, with 4,096 in flight. It needs valgrind.
# Usage: run.sh [COMMIT]. With a commit, the same benchmark measures the libraries of that commit instead of this tree's.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ $# -gt 0 ]; then
    tree=target/$(git rev-parse --short "$1^{commit}")
    mkdir -p "$tree"
    git -C ../.. archive "$1" | tar -x -C "$tree" --exclude=raft-driver-sim/peers
    mkdir -p "$tree/raft-driver-sim/peers"
    tar -c --exclude=target . | tar -x -C "$tree/raft-driver-sim/peers"
    cd "$tree/raft-driver-sim/peers"
fi
cargo build --quiet --release -p proposals --target-dir target

instructions() {
    valgrind --quiet --tool=callgrind --callgrind-out-file=target/proposals.callgrind target/release/proposals 4096 "$1"
    awk '$1 == "totals:" { print $2 }' target/proposals.callgrind
}

# The difference between two runs leaves out the start of the cluster.
few=100000 many=600000
short=$(instructions $few)
long=$(instructions $many)
echo "$(((long - short) / (many - few))) instructions for a proposal"
