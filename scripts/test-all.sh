#!/usr/bin/env bash
# `make test-all`: `make test`, and then all other tests but the slow ones. Those that mostly compute run beside
# those that mostly wait, at a lower priority.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/steps.sh

computing() {
    step "unit tests" nice -n 19 scripts/rust-tests.sh other unit
    step "unit tests of sql" nice -n 19 scripts/sql.sh test
}

waiting() {
    step "server and client" scripts/rust-tests.sh other sockets
    step "cluster tests" scripts/rust-tests.sh other cluster
    side_by_side clients documents
}

clients() {
    step "other clients" scripts/interop.sh
    step sql scripts/interop.sh --sql
}

# One after the other: they use the ports of the manual.
documents() {
    step "examples in comments" cargo test --workspace --locked --doc
    step documents scripts/docs.sh
    step demo scripts/demo.sh
    step compose scripts/compose-test.sh
}

# Not as steps: they may ask for sudo's password.
scripts/setup.sh --python
scripts/setup.sh --clients
# After a failed test the others still run, so that one run shows all failures.
make --no-print-directory test || ! all_passed
step "compile dlog-sql" make sql
step "compile the other tests" scripts/rust-tests.sh build
enough_space
side_by_side computing waiting
last_words="Left out: the slow cluster tests, the console and the lints. \`bash .ci/run\` runs them."
all_passed
