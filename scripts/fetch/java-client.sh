#!/usr/bin/env bash
# Fetches a version of Kafka's Java client, compiles the programs of tests/interop with it, and prints
# the folder that has both. DLOG_JAVA_CLIENTS gives such folders to the tests, with colons between.
#
#   scripts/fetch/java-client.sh VERSION [LIBRARY…]   further libraries get a folder of their own
set -euo pipefail
cd "$(dirname "$0")/../.."

folder=$PWD/target/kafka/$1${2:+-more}
scripts/fetch/jars.sh "$folder" "org.apache.kafka:kafka-clients:$1" "${@:2}"
javac --release 25 -d "$folder" -cp "$folder/*" tests/interop/kafka/Java*.java >&2
echo "$folder"
