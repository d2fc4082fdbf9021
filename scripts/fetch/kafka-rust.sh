#!/usr/bin/env bash
# Builds the programs that use the crate rdkafka, and prints the folder that has them. They stay
# outside the workspace, because that crate compiles all of librdkafka.
set -euo pipefail
cd "$(dirname "$0")/../.."

folder=$PWD/target/kafka/rust
mkdir -p "$folder"
cat >"$folder/Cargo.toml" <<END_OF_MANIFEST
[package]
name = "programs"
version = "0.0.0"
edition = "2024"
[workspace]
[[bin]]
name = "greetings"
path = "$PWD/docs/examples/kafka/greetings.rs"
[[bin]]
name = "client"
path = "$PWD/tests/interop/kafka/rdkafka_client.rs"
[dependencies]
rdkafka = { version = "=0.40.0", features = ["zstd"] }
tokio = { version = "1", features = ["macros", "rt"] }
END_OF_MANIFEST
cargo build --quiet --manifest-path "$folder/Cargo.toml" --target-dir "$folder" >&2
printf '%s\n' "$folder/debug"
