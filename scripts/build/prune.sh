#!/usr/bin/env bash
# Removes the development builds of dlog's own crates if the toolchain, a manifest or a lock file has changed since its
# last run. After such a change Cargo builds them under new names and keeps the old ones, which take several GB each time.
#
#   scripts/build/prune.sh [--always]
set -euo pipefail
cd "$(dirname "$0")/../.."

stamp=${CARGO_TARGET_DIR:-target}/pruned-for
inputs=$({ rustc --version && cat Cargo.{toml,lock} sql/Cargo.lock ./*/Cargo.toml tests/*/Cargo.toml; } | sha256sum)
[ "${1:-}" = --always ] || [ "$(cat "$stamp" 2>/dev/null)" != "$inputs" ] || exit 0

cargo clean --locked --workspace
scripts/build/sql.sh clean
mkdir -p "$(dirname "$stamp")"
echo "$inputs" >"$stamp"
