#!/usr/bin/env bash
# Builds the clients of tests/interop/go, and prints the folder that has them.
#
#   scripts/fetch/kafka-go.sh [--suites]   also the tests of franz-go and sarama, from their modules, and Toxiproxy
set -euo pipefail
cd "$(dirname "$0")/../.."

command -v go >/dev/null || {
    echo "kafka: Go is missing: install Go 1.27 or newer, and run the same command again" >&2
    exit 1
}
folder=$PWD/target/kafka/go
mkdir -p "$folder"
cd tests/interop/go
export CGO_ENABLED=0
go build -o "$folder/client" .
if [ "${1:-}" = --suites ]; then
    go build -o "$folder/toxiproxy" github.com/Shopify/toxiproxy/v2/cmd/server
    go test -c -vet=off -o "$folder/franz-go" github.com/twmb/franz-go/pkg/kgo
    go test -c -vet=off -tags functional -o "$folder/sarama" github.com/IBM/sarama
fi
printf '%s\n' "$folder"
