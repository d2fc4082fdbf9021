#!/usr/bin/env bash
# Tests dlog against other people's libraries, in Python: its batches against kafka-python, its API against a client that knows only
# the published .proto files. Brings what it needs: Python by apt where it is missing, packages of exact versions into target/python.
#
#   scripts/test/interop.sh [PATTERN [-k WORD]]  all test files, or those of this name; DLOG_BIN names another binary than target/debug/dlog
#   scripts/test/interop.sh --console [ARG…] the console in a browser and openapi.json instead; -k WORD chooses tests
#   scripts/test/interop.sh --sql [PATTERN [-k WORD]]   the tests of SQL instead
#   scripts/test/interop.sh --judge [-k WORD]   compares SQL with a real PostgreSQL instead; needs that, Java, Maven and npm
#   scripts/test/interop.sh --measure WHAT [ARG…]   runs tests/interop/bench/measure_WHAT.py instead of testing
#   scripts/test/interop.sh --make-golden    writes tests/interop/golden anew
#   scripts/test/interop.sh --record         writes tests/data/client-batches.zst anew; needs Java, Maven and Go
#   scripts/test/interop.sh --fetch          only installs the packages of the three suites that CI runs
#
# Where the packages can't be had, it says so in a line that begins with *** SKIPPED, and passes.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { printf 'interop: %s\n' "$*" >&2; }

if [ "${1:-}" = --fetch ]; then
    for suite in --clients --sql --console; do scripts/test/interop.sh $suite --fetch; done
    exit
fi

build_dir=$(realpath -m "${CARGO_TARGET_DIR:-target}")
venv=$PWD/target/python
wanted=tests/interop/requirements.txt
options=()
# Each suite has ports of its own, below those of the cluster tests, so that they can run side by side.
export DLOG_TEST_PORTS=8000-10000
if [ "${1:-}" = --console ]; then
    venv=$build_dir/python-console
    wanted=tests/interop/requirements-console.txt
    options=(--no-deps)
    DLOG_TEST_PORTS=10000-11000
elif [ "${1:-}" = --sql ]; then
    venv=$build_dir/python-sql
    wanted=tests/interop/requirements-sql.txt
    DLOG_TEST_PORTS=11000-12000
elif [ "${1:-}" = --judge ]; then
    venv=$build_dir/python-judge
    wanted=tests/interop/requirements-judge.txt
fi
# Nothing is written beside the sources.
export PYTHONDONTWRITEBYTECODE=1
# The files import each other by their names alone.
PYTHONPATH=$(printf '%s:' "$PWD"/tests/interop/{batches,bench,console,kafka,lib,manual,schemas,sql})$PWD/tests/interop
export PYTHONPATH

scripts/setup.sh --python
scripts/fetch/python-env.sh "$venv" "$wanted" "${options[@]}" || exit $(($? == 77 ? 0 : 1))
[ "${2:-}" != --fetch ] || exit 0

if [ "${1:-}" = --make-golden ]; then
    exec "$venv/bin/python" tests/interop/batches/make_golden.py
fi

DLOG_BIN=$(realpath -m "${DLOG_BIN:-$build_dir/debug/dlog}")
[ -x "$DLOG_BIN" ] || {
    say "there is no dlog binary at $DLOG_BIN: run \`make build\` first (or set DLOG_BIN)"
    exit 1
}

if [ "${1:-}" = --sql ]; then
    export DLOG_BIN
    exec "$venv/bin/python" tests/interop/run.py --jobs 2 "${2:-sql_*.py}" "${@:3}"
fi

if [ "${1:-}" = --judge ]; then
    compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || {
        say "there is no PostgreSQL: apt-get install postgresql"
        exit 1
    }
    scripts/fetch/jars.sh "$build_dir/pgjdbc" org.postgresql:postgresql:42.7.15
    [ -d "$venv/node_modules/pg" ] || npm install --silent --no-audit --no-fund --ignore-scripts --prefix "$venv" pg@8.23.1
    export DLOG_BIN DLOG_PGJDBC="$build_dir/pgjdbc/*" NODE_PATH=$venv/node_modules
    exec "$venv/bin/python" tests/interop/run.py judge_sql.py "${@:2}"
fi

if [ "${1:-}" = --record ]; then
    java=$(scripts/fetch/java-client.sh 4.4.0)
    go=$(scripts/fetch/kafka-go.sh)
    export DLOG_BIN
    exec "$venv/bin/python" tests/interop/batches/record_clients.py "$java" "$go/client"
fi

if [ "${1:-}" = --measure ]; then
    export DLOG_BIN
    exec "$venv/bin/python" "tests/interop/bench/measure_$2.py" "${@:3}"
fi

if [ "${1:-}" = --console ]; then
    scripts/setup.sh --browser
    export DLOG_BIN DLOG_PICTURES=$build_dir/console PATH=$venv/bin:$PATH
    python tests/interop/run.py 'console_*.py' "${@:2}"
    say "whoever has changed the console looks at the pictures in $DLOG_PICTURES"
    exit 0
fi

# dlog's own batches, for kafka-python to read. Old ones would prove nothing.
DLOG_BATCHES=$build_dir/tmp/dlog-batches
rm -rf "$DLOG_BATCHES"
cargo test --workspace --locked --quiet --test golden >&2

# The client's messages, from the published files.
rm -rf "$venv/protos"
mkdir "$venv/protos"
(cd dlog-protocol/proto && "$venv/bin/python" -m grpc_tools.protoc -I . \
    --python_out="$venv/protos" --grpc_python_out="$venv/protos" dlog/v1/{common,log,admin,cluster,groups}.proto)

export DLOG_BIN DLOG_BATCHES PYTHONPATH=$PYTHONPATH:$venv/protos
# The short forms mostly wait; the long ones load the machine.
[ -n "${DLOG_KAFKA_LONG:-}" ] && jobs=1 || jobs=2
"$venv/bin/python" tests/interop/run.py --jobs $jobs "${1:-test_*.py}" "${@:2}"
say "kafka-python and grpcio agree with dlog"
