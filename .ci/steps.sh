# shellcheck shell=sh
# The environment and the step runner of .ci/run and .ci/full. Source this in the root of the repository.
if ! command -v cargo >/dev/null 2>&1; then
    echo "cargo is missing: install Rust (https://rustup.rs) and run this again" >&2
    exit 1
fi
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"
export PATH="$CARGO_TARGET_DIR/tools/deny/bin:$CARGO_TARGET_DIR/tools/bin:$PATH"
# A node that is given no key creates one in this folder, instead of in the user's home.
export XDG_STATE_HOME="$CARGO_TARGET_DIR/state"
# Nothing is rebuilt here, so incremental compilation would only cost time. With few codegen units, simulated tests run faster.
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_CODEGEN_UNITS=2

summary=""
# 1 if a step has failed, otherwise 77 if one was skipped, otherwise 0.
outcome=0

# Runs a command, and records its result. Status 77 means that this machine lacks a tool or a privilege, and the command has said which.
try_step() {
    echo
    echo "== $*"
    started=$(date +%s)
    status=0
    "$@" || status=$?
    note=""
    case $status in
        0) ;;
        77) note="  (SKIPPED)" outcome=$((outcome == 1 ? 1 : 77)) ;;
        *) note="  (FAILED)" outcome=1 && echo "FAILED: $*" >&2 ;;
    esac
    summary="$summary$(printf '%5d s  %s%s' $(($(date +%s) - started)) "$*" "$note")
"
}

# Like try_step, but exits if the command fails.
step() {
    try_step "$@"
    [ "$status" = 0 ] || [ "$status" = 77 ] || exit "$status"
}

# Runs a command that needs a tool: with_tool TOOL COMMAND...
with_tool() {
    command -v "$1" >/dev/null 2>&1 || { echo "$1 is missing, and .ci/install could not install it" && return 77; }
    shift
    "$@"
}

print_summary() {
    echo
    echo "Seconds of each step:"
    printf '%s' "$summary"
}
