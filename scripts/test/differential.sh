#!/usr/bin/env bash
# Sends the same requests to Apache Kafka and to dlog, and compares the answers: tests/interop/differential.
#
#   scripts/test/differential.sh [--quick] [-k WORD]…   DLOG_BIN names another binary than target/debug/dlog
#   scripts/test/differential.sh --page                 only writes docs/reference/kafka-differences.md anew
set -euo pipefail
cd "$(dirname "$0")/../.."

scripts/setup.sh --python
export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=tests/interop:tests/interop/lib
[ "${1:-}" != --page ] || exec python3 -m differential.page
DLOG_BIN=$(realpath "${DLOG_BIN:-${CARGO_TARGET_DIR:-target}/debug/dlog}")
# Ports that no other test takes.
export DLOG_BIN DLOG_TEST_PORTS=${DLOG_TEST_PORTS:-7800-8000}
exec python3 -m differential "$@"
