#!/usr/bin/env bash
# Runs each program of docs/examples/kafka against one node, and compares what they print. scripts/test/kafka.sh calls it when Python's packages
# are in target/python and Java's clients in DLOG_JAVA_CLIENTS. On Debian and Ubuntu it installs the libraries for C and Go.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { printf 'kafka: %s\n' "$*" >&2; }

sources=$PWD/docs/examples/kafka
folder=$PWD/target/kafka/examples
dlog=$(realpath -m "${DLOG_BIN:-$(realpath -m "${CARGO_TARGET_DIR:-target}")/debug/dlog}")
server=127.0.0.1:29611
mkdir -p "$folder"

if ! command -v go >/dev/null || ! compgen -G '/usr/share/gocode/src/github.com/*/sarama' >/dev/null || [ ! -e /usr/include/librdkafka/rdkafka.h ]; then
    command -v apt-get >/dev/null || {
        say "librdkafka's headers, Go and its library sarama are missing (in /usr/share/gocode, as Debian has it)"
        exit 1
    }
    as_root=()
    [ "$(id -u)" -eq 0 ] || as_root=(sudo)
    # Its name tells who keeps it, and that has changed.
    sarama=$(apt-cache pkgnames golang-github- | grep -xE 'golang-github-(ibm|shopify)-sarama-dev' | sort | head -n 1)
    packages=(librdkafka-dev "$sarama")
    # Debian's Go is too old for the other parts, and must not hide a newer one.
    command -v go >/dev/null || packages+=(golang-go)
    "${as_root[@]}" apt-get install -y -qq --no-install-recommends "${packages[@]}" >&2
fi

say "compiling the examples"
cc -Wall -Wextra -Werror "$sources/greetings.c" -o "$folder/greetings-c" -lrdkafka
mkdir -p "$folder/go/src/github.com/IBM"
for sarama in /usr/share/gocode/src/github.com/{Shopify,IBM}/sarama; do
    [ ! -e "$sarama" ] || ln -sfn "$sarama" "$folder/go/src/github.com/IBM/sarama"
done
GO111MODULE=off GOPATH=$folder/go:/usr/share/gocode CGO_CFLAGS=-w go build -o "$folder/greetings-go" "$sources/greetings.go"
rust=$(scripts/fetch/kafka-rust.sh)

"$dlog" dev --nodes 1 --port-base 29610 >"$folder/dev.log" 2>&1 &
node=$!
trap 'kill $node 2>/dev/null; wait $node || true' EXIT
until grep -qsx ready "$folder/dev.log"; do
    kill -0 $node 2>/dev/null || {
        cat "$folder/dev.log" >&2
        exit 1
    }
    sleep 0.2
done

# All read as one group, so each goes on where the one before has committed.
expected=$'ada: good morning\nada: good day\nada: good night'
check() {
    local name=$1 printed
    shift
    printed=$(timeout 120 "$@" "$server" 2>"$folder/$name.log") || say "the example in $name ended with $?"
    if [ "$printed" != "$expected" ] || ! "$dlog" group describe readers --server "$server" --output json | grep -q '"lag":0,"positions"'; then
        say "the example in $name printed \"$printed\", or committed something else: see $folder/$name.log"
        exit 1
    fi
}
check Python target/python/bin/python "$sources/greetings.py"
check C "$folder/greetings-c"
check Go "$folder/greetings-go"
check Rust "$rust/greetings"
IFS=: read -ra clients <<<"$DLOG_JAVA_CLIENTS"
for client in "${clients[@]}"; do
    check "Java ${client##*/}" java -cp "$client/*" "$sources/Greetings.java"
done
say "the examples in Python, C, Go, Rust and Java print what they should"
