#!/usr/bin/env bash
# `make test`: the tests that tests/parts.txt calls quick. They need nothing but what `make demo` needs.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/test/steps.sh

computing() {
    step "quick unit tests" nice -n 19 scripts/test/rust-tests.sh quick unit
}

waiting() {
    step "quick client tests" scripts/test/rust-tests.sh quick sockets
    step "quick cluster tests" scripts/test/rust-tests.sh quick cluster
}

step "compile the quick tests" scripts/test/rust-tests.sh build quick
enough_space
side_by_side computing waiting
last_words="Left out: SQL, other people's clients, the manual, Compose, and most tests of storage, nodes and clusters. \`make test-all\` runs them."
all_passed
