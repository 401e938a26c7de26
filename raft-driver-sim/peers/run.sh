#!/usr/bin/env bash
# Measures raft-core and the `raft` crate, and prints the results as tables. Needs Rust and valgrind.
set -euo pipefail
cd "$(dirname "$0")"

# shellcheck source=raft-driver-sim/peers/protoc.sh
. ./protoc.sh
cargo build --profile micro --locked

instructions() { # WHO UNIT COUNT
    valgrind --tool=callgrind --callgrind-out-file=/dev/null target/micro/cost "$@" 2>&1 |
        awk '/Collected/ { print $4 }'
}

# Subtracting a shorter run cancels the one-time cost of starting the process and the cluster.
per_unit() { # WHO UNIT
    echo $((($(instructions "$1" "$2" 2000) - $(instructions "$1" "$2" 1000)) / 1000))
}

ratio() { # OURS THEIRS
    awk -v ours="$1" -v theirs="$2" 'BEGIN { printf "%.1f", theirs / ours }'
}

echo "| instructions | raft-core | raft | times fewer |"
echo "|---|--:|--:|--:|"
for unit in input heartbeat round3 round5 build3 build5 build7 replicate1 replicate64 propose64; do
    ours=$(per_unit ours $unit) theirs=$(per_unit theirs $unit)
    echo "| $unit | $ours | $theirs | $(ratio "$ours" "$theirs") |"
done
for nodes in 3 5 7; do
    ours=$(($(per_unit ours election$nodes) - $(per_unit ours build$nodes)))
    theirs=$(($(per_unit theirs election$nodes) - $(per_unit theirs build$nodes)))
    echo "| election of $nodes, less build$nodes | $ours | $theirs | $(ratio "$ours" "$theirs") |"
done
echo
echo "| bytes of a node, allocations of a unit | raft-core | raft |"
echo "|---|--:|--:|"
target/micro/memory | awk '{ printf "| %s %s | %s | %s |\n", $1, $2, $3, $4 }'
echo
echo "| nanoseconds (median of 15) | raft-core | raft | times faster |"
echo "|---|--:|--:|--:|"
target/micro/cost | awk '{ printf "| %s | %s | %s | %.1f |\n", $1, $2, $3, $3 / $2 }'
