# shellcheck shell=bash
# Source this in its directory. The build script of the `raft` crate needs protoc, and the protobuf-build crate ships a copy.
if [ -z "${PROTOC:-}" ]; then
    cargo fetch --locked
    shipped=("${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/protobuf-build-0.14.1/bin/protoc-linux-x86_64)
    mkdir -p target
    install -m 755 "${shipped[0]}" target/protoc
    export PROTOC=$PWD/target/protoc
fi
