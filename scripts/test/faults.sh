#!/usr/bin/env bash
# Tests clusters under cut links, pauses and kills, with other people's clients (tests/cluster/README.md). It needs root.
#
#   scripts/test/faults.sh MINUTES          groups change their protocol under kills, and then lives with Java, librdkafka
#                                           and franz-go; DLOG_TEST_SEED is the first seed
#   scripts/test/faults.sh --sample         one short life with librdkafka alone, as CI runs it
#   scripts/test/faults.sh --pauses [kafka] measures the pause of each client under each fault, on dlog or on Kafka
set -euo pipefail
cd "$(dirname "$0")/../.."

# Adds a client: its name, and the words of its command.
client() {
    local IFS=$'\t'
    DLOG_FAULT_CLIENTS+="$*"$'\n'
}

run() {
    (cd tests/cluster && CARGO_MANIFEST_DIR=$PWD "$program" --ignored --nocapture --exact "lifecycle::faults::$1" </dev/null)
}

scripts/setup.sh --python
scripts/fetch/python-env.sh "$PWD/target/python" tests/interop/requirements.txt || exit $(($? == 77 ? 0 : 1))
program=$(awk -F '\t' '$2 ~ /\/cluster-[^\/]*$/ { print $2 }' "${CARGO_TARGET_DIR:-target}/test-programs")
python=("$PWD/target/python/bin/python" -B "$PWD/tests/interop/kafka/fault_client.py")
export DLOG_FAULT_CLIENTS=
client librdkafka "${python[@]}" librdkafka

if [ "$1" = --sample ]; then
    # This seed has a cut link and then an isolated node, with logins.
    DLOG_TEST_SEED=10 DLOG_FAULT_ROUNDS=2 DLOG_FAULT_PATIENT=1 run of_one_seed
    exit
fi

java=$(scripts/fetch/java-client.sh 4.4.0)
go=$(scripts/fetch/kafka-go.sh)
client java java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$java:$java/*" JavaFaults
client franz-go "$go/client" franz-go

if [ "$1" = --pauses ]; then
    older=$PWD/target/kafka/librdkafka-2.4
    [ -d "$older" ] || target/python/bin/pip install --quiet --no-deps --target "$older" confluent-kafka==2.4.0
    node=$(scripts/fetch/kafka-node.sh)
    client librdkafka-2.4 env "PYTHONPATH=$older" "${python[@]}" librdkafka
    client sarama "$go/client" sarama
    client kafka-go "$go/client" kafka-go
    client kafka-python "${python[@]}" kafka-python
    client kafkajs env "NODE_PATH=$node" node "$PWD/tests/interop/kafka/kafkajs_client.js"
    if [ "${2:-}" = kafka ]; then
        scripts/fetch/kafka-broker.sh --jars >/dev/null
        export DLOG_FAULT_KAFKA=$PWD/scripts/fetch/kafka-broker.sh
    fi
    run pauses::of_each_client
    exit
fi

DLOG_JAVA_CLIENTS=$java scripts/test/interop.sh long_protocol_change.py -k killed

seed=${DLOG_TEST_SEED:-$(date +%s)}
end=$((SECONDS + $1 * 60))
failed=()
while :; do
    if DLOG_TEST_SEED=$seed run of_one_seed; then result=passed; else result=FAILED failed+=("$seed"); fi
    echo "faults: seed $seed $result after $SECONDS s"
    seed=$((seed + 1))
    [ $SECONDS -lt $end ] || break
done
[ ${#failed[@]} -eq 0 ] || {
    echo "faults: these seeds failed: ${failed[*]}" >&2
    exit 1
}
