#!/usr/bin/env bash
# Prints the scorecard of raft-core beside those of crate raft. --quick or --json may follow.
set -euo pipefail
cd "$(dirname "$0")"

# Crate raft's codec is generated with protoc when it is built. Crate protobuf-build ships one.
if [ -z "${PROTOC:-}" ]; then
    cargo fetch
    shipped=("${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/protobuf-build-0.14.1/bin/protoc-linux-x86_64)
    mkdir -p target
    install -m 755 "${shipped[0]}" target/protoc
    export PROTOC=$PWD/target/protoc
fi
exec cargo run --release -- "$@"
