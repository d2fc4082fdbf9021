#!/usr/bin/env bash
# Runs other people's programs on dlog. Each part fetches its libraries into target/kafka, and
# tests/interop/README.md says what else it needs.
#
#   scripts/test/integrations.sh [PART…]    all parts, or these
set -euo pipefail
cd "$(dirname "$0")/../.."

parts=(debezium spark quix rsyslog syslog-ng karapace registry)
folder=$PWD/target/kafka

part_debezium() {
    scripts/fetch/jars.sh "$folder/debezium" org.apache.kafka:connect-runtime:4.4.0 \
        io.debezium:debezium-connector-postgres:3.7.1.Final org.slf4j:slf4j-simple:1.7.36
    DLOG_KAFKA_DEBEZIUM="$folder/debezium/*" scripts/test/interop.sh long_debezium.py
}

part_spark() {
    scripts/fetch/jars.sh "$folder/spark" org.apache.spark:spark-{sql,sql-kafka-0-10}_2.13:4.3.0
    DLOG_KAFKA_SPARK="$folder/spark/*" scripts/test/interop.sh long_spark.py
}

part_quix() {
    scripts/setup.sh --python
    scripts/fetch/python-env.sh "$folder/quix" tests/interop/requirements-quix.txt
    DLOG_KAFKA_QUIX=$folder/quix/bin/python scripts/test/interop.sh long_quix.py
}

# Its package conflicts with that of syslog-ng, so it is only unpacked.
part_rsyslog() {
    local root=$folder/rsyslog
    if ! [ -e "$root/complete" ]; then
        mkdir -p "$root"
        (cd "$root" && apt-get download rsyslog rsyslog-kafka libestr0 libfastjson4 librdkafka1)
        for package in "$root"/*.deb; do dpkg --extract "$package" "$root"; done
        touch "$root/complete"
    fi
    DLOG_RSYSLOG=$root scripts/test/interop.sh long_rsyslog.py
}

part_syslog-ng() { scripts/test/interop.sh long_syslog.py; }

part_karapace() { scripts/test/interop.sh long_karapace.py; }

part_registry() {
    scripts/test/interop.sh test_schemas_java.py
    scripts/test/interop.sh long_registry.py
}

. scripts/test/parts.sh
run_parts integrations "$@"
