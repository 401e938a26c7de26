#!/bin/sh
# Runs libFuzzer on a target: fuzz/run.sh TARGET [SECONDS]. See README.md.
set -eu
cd "$(dirname "$0")/.."

if [ ! -d "fuzz/seeds/${1:-}" ] || ! command -v cargo-fuzz >/dev/null; then
    echo "usage: fuzz/run.sh TARGET [SECONDS], with one of the targets $(ls fuzz/seeds | tr '\n' ' ')" >&2
    echo "It needs cargo-fuzz: cargo install --locked cargo-fuzz" >&2
    exit 2
fi
dictionary=fuzz/dictionaries/$1.dict
[ -f "$dictionary" ] && dictionary=-dict=$dictionary || dictionary=
# The steps of these two have no magic values to guess, and tracing comparisons would take most of their time.
case $1 in
member) build=--no-trace-compares options='-max_len=1000 -entropic=0' ;;
driver) build=--no-trace-compares options='-max_len=40 -len_control=0' ;;
*) build='' options=-max_len=1000 ;;
esac
mkdir -p "fuzz/corpus/$1"
# shellcheck disable=SC2086
exec cargo fuzz run -s none $build "$1" "fuzz/corpus/$1" "fuzz/seeds/$1" -- \
    -max_total_time="${2:-60}" -print_final_stats=1 $dictionary $options
