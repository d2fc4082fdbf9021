#!/usr/bin/env bash
# Runs stages of the checks, for `make test-all` and .ci/run.
#
#   scripts/test/stages.sh [STAGE…]     default: all. With DLOG_JAVA_CLIENT, `clients` also runs that version of Java's client
#
# A failure in `lint` or `quick` ends the run, since they take only minutes. The other stages run to their ends, so that
# one run shows all their failures. Steps that mostly compute run beside those that mostly wait, at a lower priority.
set -euo pipefail
cd "$(dirname "$0")/../.."

all=(lint quick unit cluster clients sql slow)
[ $# -gt 0 ] || set -- "${all[@]}"
for stage in "$@"; do
    if [[ " ${all[*]} " != *" $stage "* ]]; then
        echo "there is no stage $stage: choose from ${all[*]}" >&2
        exit 2
    fi
done
chosen=" $* "
. scripts/test/steps.sh

# Whether one of these stages runs. Their names have | between them.
has() { [[ $chosen =~ \ ($1)\  ]]; }

# step_of STAGES NAME COMMAND…
step_of() {
    if has "$1"; then step "${@:2}"; fi
}

# None of these locks the target folder, which the tests need now and then.
computing() {
    step_of slow "last release" nice -n 19 scripts/build/released.sh
    step_of unit "unit tests" nice -n 19 scripts/test/rust-tests.sh other unit
    step_of sql "unit tests of sql" nice -n 19 scripts/build/sql.sh test
    step_of lint "clippy of sql" nice -n 19 scripts/build/sql.sh lint
}

waiting() {
    step_of unit "server and client" scripts/test/rust-tests.sh other sockets
    step_of cluster "cluster tests" scripts/test/rust-tests.sh other cluster
    side_by_side in_python documents
    step_of slow "slow cluster tests" scripts/test/rust-tests.sh slow
}

# These share their ports.
in_python() {
    step_of clients "other clients" scripts/test/interop.sh
    step_of sql sql scripts/test/interop.sh --sql
    step_of slow console scripts/test/interop.sh --console
}

# Most of these use the ports of the manual.
documents() {
    step_of unit "examples in comments" cargo test --workspace --locked --doc
    step_of clients documents scripts/test/docs.sh
    step_of clients demo scripts/demo.sh
    step_of clients compose scripts/test/compose-test.sh
    step_of slow "same answers as kafka" scripts/test/differential.sh --quick
}

# These are no steps, because they may ask for sudo's password.
for purpose in tools python clients; do scripts/setup.sh --$purpose; done
for lint in format python tidy dependencies clippy rustdoc; do step_of lint $lint scripts/test/lint.sh $lint; done
step_of 'quick|unit|cluster|clients|sql|slow' "compile dlog" make build
if has quick; then make --no-print-directory test; fi
step_of 'cluster|clients|sql|slow' "compile dlog-sql" make sql
step_of 'unit|cluster|slow' "compile the other tests" scripts/test/rust-tests.sh build
step_of slow "fetch kafka" scripts/fetch/kafka-broker.sh --jars
if has clients && [ -n "${DLOG_JAVA_CLIENT:-}" ]; then
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh "$DLOG_JAVA_CLIENT")
    export DLOG_JAVA_CLIENTS
fi
enough_space
side_by_side computing waiting
last_words="Stages that ran: $*. \`bash .ci/run\` runs all: ${all[*]}."
all_passed
