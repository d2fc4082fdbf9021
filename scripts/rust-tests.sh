#!/usr/bin/env bash
# Builds the tests in Rust once, and runs them in parts that don't wait for cargo or for each other.
# Each test is printed with its time.
#
#   scripts/rust-tests.sh build      compiles all of them
#   scripts/rust-tests.sh unit       those that only compute
#   scripts/rust-tests.sh sockets    those of the server and the client, which have sockets and timeouts
#   scripts/rust-tests.sh cluster    those with real processes, which mostly wait, without the slow and the long ones
#   scripts/rust-tests.sh slow       the slow ones
set -euo pipefail
cd "$(dirname "$0")/.."

# A line for each test program: its package's folder, a tab, and its path.
programs=$(realpath -m "${CARGO_TARGET_DIR:-target}")/test-programs
# As many as may run a cluster at once: SLOTS in tests/cluster/src/turn.rs.
clusters=3

# run CONDITION ARGUMENT…: runs the programs whose line meets a condition of awk.
run() {
    local condition=$1 folder program failed=0 count=0
    shift
    while IFS=$'\t' read -r folder program; do
        count=$((count + 1))
        # The variable lets a stable toolchain's test program print times.
        (cd "$folder" && RUSTC_BOOTSTRAP=1 "$program" -Z unstable-options --report-time "$@" </dev/null) || failed=1
    done < <(awk "$condition" "$programs")
    [ $count -gt 0 ] && [ $failed -eq 0 ]
}

is_cluster='/deps\/cluster-[0-9a-f]+$/'
has_sockets='/deps\/(dlog_server|dlog_node|dlog_tools|dlog_memory|dlog_protocol|client)-[0-9a-f]+$/'
case ${1:-} in
build)
    cargo test --workspace --locked --no-run --message-format json-render-diagnostics |
        sed -n 's|.*"manifest_path":"\([^"]*\)/Cargo.toml".*"profile":{[^}]*"test":true}.*"executable":"\([^"]*\)".*|\1\t\2|p' |
        sort >"$programs"
    ;;
unit) run "!$is_cluster && !$has_sockets" ;;
sockets) run "$has_sockets" ;;
cluster) run "$is_cluster" --test-threads $clusters --skip slow:: --skip long:: ;;
slow) run "$is_cluster" --test-threads $clusters slow:: ;;
*)
    echo "usage: $0 build|unit|sockets|cluster|slow" >&2
    exit 2
    ;;
esac
