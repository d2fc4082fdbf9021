#!/usr/bin/env bash
# `make stress`: repeats cluster tests beside busy cores, while their nodes are paused now and then. It finds tests that
# assume a calm machine, and faults that only a busy one shows. The first failure ends it.
#
#   scripts/test/stress.sh TIMES WORD…     the tests whose names contain one of the words
set -euo pipefail
cd "$(dirname "$0")/../.."

if [ $# -lt 2 ] || [[ ! $1 =~ ^[1-9][0-9]*$ ]]; then
    echo "usage: make stress TEST=word [TIMES=10]" >&2
    exit 2
fi
times=$1
shift
cluster_tests() { cargo test --locked --quiet -p dlog-cluster-tests -p dlog-features --test cluster -- "$@"; }

listed=$(cluster_tests --list "$@")
if ! grep ': test$' <<<"$listed"; then
    echo "stress: no cluster test has this in its name: $*" >&2
    exit 2
fi
# Only these tests run SQL.
if [[ $listed =~ lifecycle|export ]]; then make --no-print-directory sql; fi

loops=()
trap 'kill "${loops[@]}"' EXIT
for _ in $(seq "$(nproc)"); do
    # The loop also ends if this script is killed.
    while kill -0 $$ 2>/dev/null; do :; done &
    loops+=($!)
done
for round in $(seq "$times"); do
    echo "stress: round $round of $times" >&2
    DLOG_TEST_STALLS=1 cluster_tests --test-threads 3 "$@"
done
echo "stress: passed $times times in $SECONDS s" >&2
