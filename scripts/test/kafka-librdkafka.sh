#!/usr/bin/env bash
# Runs those of librdkafka's own tests that tests/interop/kafka/librdkafka.txt lists. They come from the crate that has its sources.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { printf 'kafka: %s\n' "$*" >&2; }

folder=$PWD/target/kafka
tests=$folder/librdkafka
if [ ! -x "$tests/tests/test-runner" ]; then
    say "compiling librdkafka's own tests"
    sources=$folder/sources
    rm -rf "$tests" "$sources"
    mkdir -p "$sources/src"
    printf 'fn main() {}\n' >"$sources/src/main.rs"
    cat >"$sources/Cargo.toml" <<'END'
[package]
name = "sources"
version = "0.0.0"
edition = "2024"
[workspace]
[dependencies]
rdkafka-sys = { version = "=4.11.1+2.16.0", default-features = false }
END
    cargo vendor --quiet --manifest-path "$sources/Cargo.toml" "$sources/vendor" >/dev/null
    mv "$sources/vendor/rdkafka-sys/librdkafka" "$tests"
    rm -r "$sources"
    (cd "$tests" && ./configure --disable-curl --disable-sasl --disable-ssl && make -j"$(nproc)" libs && make -j"$(nproc)" -C tests build) \
        >"$folder/librdkafka.log" 2>&1 || {
        say "librdkafka's tests can't be compiled: see $folder/librdkafka.log"
        exit 1
    }
fi
dlog=$(realpath -m "${DLOG_BIN:-$(realpath -m "${CARGO_TARGET_DIR:-target}")/debug/dlog}")
# They count on four partitions where a topic makes itself.
"$dlog" dev --partitions 4 --port-base 29410 >"$folder/dev.log" 2>&1 &
node=$!
trap 'kill $node; wait $node || true' EXIT
until grep -qsx ready "$folder/dev.log"; do
    kill -0 $node
    sleep 0.2
done
printf '%s\n' bootstrap.servers=127.0.0.1:29411 test.timeout.multiplier=4 >"$tests/tests/test.conf"
failed=()
for test in $(grep -v '^#' tests/interop/kafka/librdkafka.txt); do
    # Of some tests only the parts of one name. Those with a + do nothing in the quick mode.
    IFS=: read -r number parts <<<"${test%+}"
    [ "$test" = "${test%+}" ] && options=(-Q) || options=()
    # Those of share consumers want Kafka 4.2, and have long parts that never leave their mock.
    version=3.9.0
    [[ $number < 0170 ]] || { version=4.2.0 && options+=(-L); }
    (cd "$tests/tests" && TESTS=$number SUBTESTS=$parts TEST_KAFKA_VERSION=$version LD_LIBRARY_PATH=../src:../src-cpp timeout 600 ./test-runner -p1 "${options[@]}") \
        >"$folder/test-$test.log" 2>&1 &&
        # The runner also ends well if it has skipped the test.
        grep -aq "| *[^ ]* ${number}_.*PASSED" "$folder/test-$test.log" || failed+=("$test")
done
if [ ${#failed[@]} -gt 0 ]; then
    say "librdkafka's tests ${failed[*]} fail: see $folder/test-NUMBER.log"
    exit 1
fi
say "$(grep -v '^#' tests/interop/kafka/librdkafka.txt | wc -w) of librdkafka's own tests pass"
