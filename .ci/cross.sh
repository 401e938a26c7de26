# shellcheck shell=sh
# Provides a Rust that compiles for other systems, or exits with status 77. Source this in the root of the repository.
target=${CARGO_TARGET_DIR:-$PWD/target}
msvc=x86_64-pc-windows-msvc mingw=x86_64-pc-windows-gnu macos=aarch64-apple-darwin wasm=wasm32-unknown-unknown

from_conda() { # FOLDER PACKAGE...
    prefix=$target/tools/$1
    shift
    [ -d "$prefix/bin" ] || micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "$@" || exit 77
}

if command -v micromamba >/dev/null 2>&1; then
    from_conda cross rust=1.100 rust-src=1.100 "rust-std-$msvc" "rust-std-$macos" "rust-std-$wasm"
    export PATH="$target/tools/cross/bin:$PATH"
elif ! rustup target add "$msvc" "$mingw" "$macos" "$wasm"; then
    echo "Rust for other systems is missing: install rustup or micromamba"
    exit 77
fi
