#!/usr/bin/env bash
# The short answer after an edit: format, lints, the pure crates' tests, the house rules, and twenty simulated clusters.
set -euo pipefail
cd "$(dirname "$0")/.."

cargo fmt --all --check
cargo clippy --workspace --all-targets --locked --quiet -- -D warnings
cargo test --locked --quiet -p dlog-core -p dlog-replication -p dlog-groups -p dlog-tier -p dlog-consensus -p dlog-tidy
cargo run --locked --quiet -p dlog-sim -- --seed 1 --count 20
echo "check: passed" >&2
