#!/usr/bin/env bash
# Runs stages of the checks, for `make test-all` and .ci/run.
#
#   scripts/test/stages.sh [STAGE…]     default: all. With DLOG_JAVA_CLIENT, `clients` also runs that version of Java's client
#
# For `make warm`, `compile` and `fetch` only prepare what the stages need.
#
# A failure in `lint` or `quick` ends the run, since they take only minutes. The other stages run to their ends, so that
# one run shows all their failures. Steps that mostly compute run beside those that mostly wait, at a lower priority.
set -euo pipefail
cd "$(dirname "$0")/../.."

all=(lint quick unit cluster clients sql slow)
[ $# -gt 0 ] || set -- "${all[@]}"
for stage in "$@"; do
    if [[ " ${all[*]} compile fetch " != *" $stage "* ]]; then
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

# These take turns, because cargo locks the target folder.
main_workspace() {
    step_of 'lint|compile' clippy scripts/test/lint.sh clippy &&
        step_of 'quick|unit|cluster|clients|sql|slow|compile' "compile dlog" make build &&
        step_of 'unit|cluster|slow|compile' "compile the tests" scripts/test/rust-tests.sh build &&
        step_of 'cluster|slow|compile' "last release" scripts/build/released.sh &&
        if has quick; then make --no-print-directory test; fi
}

# This takes the core that a chain of crates leaves idle.
sql_workspace() {
    step_of 'cluster|clients|sql|slow|compile' "compile dlog-sql" nice -n 19 make sql &&
        step_of 'lint|compile' "clippy of sql" nice -n 19 scripts/build/sql.sh lint
}

downloads() {
    step_of 'slow|fetch' "fetch kafka" scripts/fetch/kafka-broker.sh --jars
    step_of 'slow|fetch' "fetch seaweedfs" scripts/fetch/seaweedfs.sh
    step_of fetch "fetch python packages" scripts/test/interop.sh --fetch
    step_of fetch "fetch the base image" scripts/test/compose-test.sh --fetch
}

# Neither locks the target folder, which the tests need now and then.
computing() {
    step_of unit "unit tests" nice -n 19 scripts/test/rust-tests.sh other unit
    local verb=test
    if has lint; then verb=test-linted; fi
    step_of sql "unit tests of sql" nice -n 19 scripts/build/sql.sh $verb
}

waiting() {
    local parts=
    if has cluster; then parts=other; fi
    if has slow; then parts=${parts:+$parts,}slow; fi
    step_of unit "server and client" scripts/test/rust-tests.sh other sockets
    step_of 'cluster|slow' "cluster tests" scripts/test/rust-tests.sh "$parts" cluster
    side_by_side other_clients sql_and_console documents
    step_of slow "cluster tests that run alone" scripts/test/rust-tests.sh alone
}

other_clients() {
    step_of clients "other clients" scripts/test/interop.sh
    step_of slow faults scripts/test/faults.sh --sample
}

sql_and_console() {
    step_of sql sql scripts/test/interop.sh --sql
    step_of slow console scripts/test/interop.sh --console
    step_of clients "helm chart" scripts/test/helm-test.sh --pattern test_outside.py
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
for lint in format python tidy dependencies; do step_of 'lint|fetch' $lint scripts/test/lint.sh $lint; done
side_by_side main_workspace sql_workspace downloads
all_passed
if has 'clients|fetch' && [ -n "${DLOG_JAVA_CLIENT:-}" ]; then
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh "$DLOG_JAVA_CLIENT")
    export DLOG_JAVA_CLIENTS
fi
enough_space
side_by_side computing waiting
last_words="Stages that ran: $*. \`bash .ci/run\` runs all: ${all[*]}."
all_passed
