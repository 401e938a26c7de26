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
# The steps of `member` have no magic values to guess, and these two heuristics would take most of its time.
[ "$1" = member ] && build=--no-trace-compares schedule=-entropic=0 || build='' schedule=''
mkdir -p "fuzz/corpus/$1"
# shellcheck disable=SC2086
exec cargo fuzz run -s none $build "$1" "fuzz/corpus/$1" "fuzz/seeds/$1" -- \
    -max_total_time="${2:-60}" -max_len=1000 -print_final_stats=1 $dictionary $schedule
