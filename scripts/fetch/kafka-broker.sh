#!/usr/bin/env bash
# Runs a one-node Apache Kafka on loopback, in the foreground, for tests that compare dlog with it.
# It is ready when it prints "Kafka Server started". Its jars come from Maven Central, into target/kafka.
#
#   scripts/fetch/kafka-broker.sh FOLDER PORT CONTROLLER_PORT [SETTING=VALUE…]   keeps its data in FOLDER
#   scripts/fetch/kafka-broker.sh --jars                                         only fetches, and prints the jars' folder
set -euo pipefail

scripts=$(realpath "$(dirname "$0")")
jars=$(realpath "$scripts/../..")/target/kafka/broker
if [ "${1:-}" != --jars ] && [ $# -lt 3 ]; then
    sed -n 's/^#   //p' "$0" >&2
    exit 2
fi
"$scripts/jars.sh" "$jars" org.apache.kafka:kafka_2.13:4.4.0 org.slf4j:slf4j-simple:1.7.36
if [ "$1" = --jars ]; then
    echo "$jars"
    exit
fi

folder=$(realpath -m "$1")
mkdir -p "$folder"
# Of two lines with one setting, the later one counts.
cat >"$folder/server.properties" <<END
process.roles=broker,controller
node.id=1
log.dirs=$folder/data
listeners=PLAINTEXT://127.0.0.1:$2,CONTROLLER://127.0.0.1:$3
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$3
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=8388608
broker.session.timeout.ms=120000
$(printf '%s\n' "${@:4}")
END

# For a short life on few cores: the quick compiler only, and one thread for garbage.
java=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xmx512m -cp "$jars/*"
    -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info
    -Dorg.slf4j.simpleLogger.logFile=System.out)
[ -f "$folder/data/meta.properties" ] ||
    "${java[@]}" kafka.tools.StorageTool format --cluster-id ZGxvZy10ZXN0cy1rYWZrYQ --config "$folder/server.properties"
exec "${java[@]}" kafka.Kafka "$folder/server.properties"
