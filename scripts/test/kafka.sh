#!/usr/bin/env bash
# The long tests of Kafka's protocol. Run them before a release, and after a change of node/dlog-kafka/src. Each part fetches
# what it needs into target/kafka. They need Go and Node.js; on Debian and Ubuntu, Java and Maven are installed.
#
#   scripts/test/kafka.sh [PART…]                      all parts, or these; tests/interop/README.md describes them
#   scripts/test/kafka.sh clients PATTERN [-k WORD]    only these test files of tests/interop, with all clients
set -euo pipefail
cd "$(dirname "$0")/../.."

scripts/setup.sh --clients
parts=(clients examples librdkafka go-suites differential tools logins mirror streams shared queues flink kafkajs starved refusals)
folder=$PWD/target/kafka
logging=org.slf4j:slf4j-simple:1.7.36
export DLOG_KAFKA_LONG=1

java_clients() {
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh 3.9.0)
    DLOG_JAVA_CLIENTS+=:$(scripts/fetch/java-client.sh 4.4.0)
    export DLOG_JAVA_CLIENTS
}

part_clients() {
    java_clients
    scripts/fetch/jars.sh "$folder/connect" org.apache.kafka:connect-{runtime,file}:4.4.0
    DLOG_KAFKA_CONNECT="$folder/connect/*"
    DLOG_KAFKA_PYTHON_2=$folder/kafka-python-2.3.3
    # Debian's Python has pip only inside an environment.
    scripts/setup.sh --python
    scripts/fetch/python-env.sh "$PWD/target/python" tests/interop/requirements.txt
    [ -d "$DLOG_KAFKA_PYTHON_2" ] ||
        target/python/bin/pip install --quiet --no-deps --target "$DLOG_KAFKA_PYTHON_2" kafka-python==2.3.3
    DLOG_RDKAFKA=$(scripts/fetch/kafka-rust.sh)/client
    DLOG_KAFKA_GO=$(scripts/fetch/kafka-go.sh)
    DLOG_KAFKA_NODE=$(scripts/fetch/kafka-node.sh)
    export DLOG_KAFKA_CONNECT DLOG_KAFKA_PYTHON_2 DLOG_RDKAFKA DLOG_KAFKA_GO DLOG_KAFKA_NODE
    scripts/test/interop.sh "${@:-test_kafka*.py}"
}

part_examples() {
    # This also installs the packages that the example in Python needs.
    scripts/test/interop.sh test_docs.py
    java_clients
    scripts/test/kafka-examples.sh
}

part_librdkafka() { scripts/test/kafka-librdkafka.sh; }

part_go-suites() {
    DLOG_KAFKA_GO=$(scripts/fetch/kafka-go.sh --suites)
    export DLOG_KAFKA_GO
    scripts/test/interop.sh long_go_suites.py
}

part_differential() { scripts/test/differential.sh; }

part_tools() {
    scripts/fetch/jars.sh "$folder/tools" org.apache.kafka:{kafka-tools,kafka_2.13}:4.4.0 $logging
    DLOG_KAFKA_TOOLS="$folder/tools/*" scripts/test/interop.sh test_kafka_tools.py
}

part_logins() {
    local for_oauth=(org.bitbucket.b_c:jose4j:0.9.6 com.fasterxml.jackson.core:jackson-databind:2.21.2)
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh 4.4.0 "${for_oauth[@]}") DLOG_KAFKA_GO=$(scripts/fetch/kafka-go.sh) \
        DLOG_KAFKA_NODE=$(scripts/fetch/kafka-node.sh) scripts/test/interop.sh long_logins.py
}

part_mirror() {
    scripts/fetch/kafka-broker.sh --jars >/dev/null
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh 4.4.0) DLOG_KAFKA_GO=$(scripts/fetch/kafka-go.sh) \
        scripts/test/interop.sh 'long_mirror*.py'
}

part_streams() {
    scripts/fetch/jars.sh "$folder/streams" org.apache.kafka:kafka-streams:4.4.0 $logging
    DLOG_KAFKA_STREAMS="$folder/streams/*" scripts/test/interop.sh long_streams.py
}

part_kafkajs() {
    DLOG_KAFKA_NODE=$(scripts/fetch/kafka-node.sh) scripts/test/interop.sh long_kafkajs.py
}

part_starved() {
    scripts/fetch/kafka-broker.sh --jars >/dev/null
    scripts/test/interop.sh long_starved.py
}

part_refusals() {
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh 4.4.0) DLOG_KAFKA_GO=$(scripts/fetch/kafka-go.sh) \
        scripts/test/interop.sh long_refusals.py
}

part_shared() {
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh 4.4.0) DLOG_KAFKA_GO=$(scripts/fetch/kafka-go.sh) \
        scripts/test/interop.sh long_shared_groups.py
    scripts/fetch/kafka-broker.sh --jars >/dev/null
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh 4.4.0) scripts/test/interop.sh long_protocol_change.py
}

part_queues() {
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh 4.4.0) DLOG_KAFKA_GO=$(scripts/fetch/kafka-go.sh) \
        scripts/test/interop.sh long_queues.py
    DLOG_JAVA_CLIENTS=$(scripts/fetch/java-client.sh 4.4.0) DLOG_KAFKA_GO=$(scripts/fetch/kafka-go.sh) \
        scripts/test/interop.sh long_schedules.py
    scripts/test/interop.sh long_queue_day.py
}

part_flink() {
    scripts/fetch/jars.sh "$folder/flink" org.apache.flink:flink-{clients,streaming-java,connector-base}:2.0.0 \
        org.apache.flink:flink-connector-kafka:4.0.1-2.0 $logging
    DLOG_KAFKA_FLINK="$folder/flink/*" scripts/test/interop.sh long_flink.py
}

if [ "${1:-}" = clients ] && [[ ${2:-} == *.py ]]; then
    part_clients "${@:2}"
    exit
fi
. scripts/test/parts.sh
run_parts kafka "$@"
