#!/usr/bin/env bash
# `make bench`: builds dlog as it ships, and runs one suite of docs/performance.md on it.
#
#   scripts/bench.sh SUITE [ARG…]     with PROFILE=perf it is built much sooner after an edit; DLOG_BIN skips the build
#
#   cluster        three nodes beside Kafka and the raw disk; --help lists its parts
#   counts         instructions, allocations, copies and system calls for each batch (needs valgrind)
#   growth         each command, route, call and request at ten times the size; ARG chooses axes (needs Maven and GNU time)
#   commands       dlog produce, kv list and kv watch beside kcat (needs DLOG_FLIGHTS)
#   compaction     a pass over 2 GB, beside Kafka's cleaner
#   transactions   Java and librdkafka, beside three Kafka brokers
#   groups         rebalances beside Kafka (needs Java and Maven)
#   mirror         dlog mirror beside MirrorMaker 2 (needs Java and Maven)
#   kv             tables beside etcd and NATS KV (needs both, and Go)
#   queues         queues beside Kafka and NATS JetStream (needs Java, Maven, Go and nats-server)
#   queue_clients  share consumers with their defaults, on ordered and delayed jobs (needs Java, Maven and Go)
#   schemas        Avro and Protobuf beside confluent-kafka (needs DLOG_FLIGHTS)
#   registry       the schema registry beside Karapace (needs DLOG_KARAPACE and Go)
#   sql            SQL beside DuckDB, and exporters that are killed (needs DLOG_FLIGHTS)
#   features       filters, ids, encryption, erasure and backup (needs jq and DLOG_FLIGHTS)
#   http           the HTTP API with 10,000 partitions and 1,000 browser tabs
#   tiering        tests and measures tiered storage on SeaweedFS and Azurite; ARG chooses tests
set -euo pipefail
cd "$(dirname "$0")/.."

if ! grep -q "^#   ${1:-none}  " scripts/bench.sh; then
    sed -n 's/^#   //p' scripts/bench.sh >&2
    exit 2
fi
suite=$1 profile=${PROFILE:-dist} target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
shift

cluster_tests() { DLOG_TEST_FULL=1 cargo test --workspace --locked --test cluster "$1" -- --nocapture --test-threads 1; }

scripts/setup.sh
scripts/setup.sh --clients
if [ -n "${DLOG_BIN:-}" ]; then
    DLOG_BIN=$(realpath -e "$DLOG_BIN")
elif [ "$profile" = dist ]; then
    make --no-print-directory dist-pgo
else
    # The RocksDB of `make setup` is not optimised.
    optimised_rocksdb=$(scripts/build/rocksdb.sh --full)
    ROCKSDB_LIB_DIR=$optimised_rocksdb cargo build --locked --profile "$profile" -p dlog-server --bin dlog
fi
if [[ $suite =~ ^(schemas|sql|growth)$ ]]; then make --no-print-directory sql-dist; fi
export DLOG_BIN=${DLOG_BIN:-$target/$profile/dlog} PATH=$target/dist:$PATH

case $suite in
cluster)
    # It only starts loads, so it needs no optimisation.
    cargo build --workspace --locked --features dlog-node/testing --bin dlog-bench
    "$target/debug/dlog-bench" "$@"
    ;;
groups)
    scripts/test/interop.sh --measure groups "$@"
    cargo test --release --workspace --locked --test cluster messages_beside -- --ignored --nocapture
    ;;
kv) scripts/test/interop.sh --measure tables "$@" ;;
sql) scripts/test/interop.sh --sql measure_sql.py "$@" ;;
features) cluster_tests ::long:: && DLOG_TEST_FULL=1 cargo test --workspace --locked --bench features ;;
http) cluster_tests slow::http_load ;;
tiering) DLOG_TIERING_PERCENT=${PERCENT:-100} cluster_tests "tier_long::${1:-}" ;;
*) scripts/test/interop.sh --measure "$suite" "$@" ;;
esac
