#!/usr/bin/env bash
# The short answer after an edit.
#
#   scripts/test/check.sh                  format, lints, house rules, the pure crates' tests, twenty simulated clusters
#   scripts/test/check.sh CRATE [WORD…]    the format and the tests of one crate, or those whose names contain a word
set -euo pipefail
cd "$(dirname "$0")/../.."

test_crate() {
    local crate=$1 level=0 options=() arguments=("${@:2}")
    case $crate in
    # The tests of these three are too slow at level 0.
    dlog-storage) level=1 ;;
    dlog-sim | dlog-fuzz) level= ;;
    dlog-cluster-tests)
        make --no-print-directory build
        # Only these tests run SQL.
        [[ ! ${2:-lifecycle} =~ lifecycle|old_directories|export ]] || make --no-print-directory sql
        arguments+=(--test-threads 4)
        [ $# -gt 1 ] || arguments+=(--skip slow:: --skip long::)
        ;;
    esac
    # Only the edited crate gives up its optimisation, so its dependencies are those of `make build`.
    local profile=profile.dev.package.$crate
    [ -z "$level" ] || options=(--config "$profile.opt-level=$level" --config "$profile.incremental=true")
    # tests/features/src/lib.rs says what the second package is for.
    cargo test --locked --quiet "${options[@]}" -p "$crate" -p dlog-features --tests -- "${arguments[@]}"
}

if [ "${1:-}" = dlog-sql ]; then
    scripts/build/sql.sh test
elif [ $# -gt 0 ]; then
    cargo fmt -p "$1" --check
    test_crate "$@"
else
    cargo fmt --all --check
    cargo clippy --workspace --all-targets --locked --quiet -- -D warnings
    for crate in dlog-tidy dlog-core dlog-replication dlog-groups dlog-tier dlog-consensus; do test_crate $crate; done
    make --no-print-directory sim N=20
fi
echo "check: passed after $SECONDS s" >&2
