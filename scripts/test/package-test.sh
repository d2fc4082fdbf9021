#!/usr/bin/env bash
# `make package-test`: tests the binary that ships. With its profile it is another program than the one that CI tests.
set -euo pipefail
cd "$(dirname "$0")/../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export DLOG_BIN=${DLOG_BIN:-$target/dist/dlog}
if [ ! -x "$DLOG_BIN" ]; then
    echo "package-test: there is no $DLOG_BIN; \`make package\` builds it" >&2
    exit 1
fi

scripts/test/rust-tests.sh build quick
scripts/test/rust-tests.sh quick cluster
program=$(awk -F '\t' '$2 ~ /\/cluster-[0-9a-f]*$/ { print $2 }' "$target/test-programs-quick")
cd tests/cluster
CARGO_MANIFEST_DIR=$PWD "$program" --test-threads 6 {leader_death,death_of_all,graceful_stop,stopped_minority,put_back,damage}::
