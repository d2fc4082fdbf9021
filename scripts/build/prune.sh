#!/usr/bin/env bash
# Removes the development builds of dlog's own crates that are older than a week. After a change of the toolchain or a
# manifest, Cargo builds them under new names and keeps the old ones. It compiles again those that are still needed.
#
#   scripts/build/prune.sh [--always]     with the option, whatever their age
set -euo pipefail
cd "$(dirname "$0")/../.."

if [ "${1:-}" = --always ]; then
    cargo clean --locked --workspace
    exec scripts/build/sql.sh clean
fi
for built in "${CARGO_TARGET_DIR:-target}/debug" "${XDG_CACHE_HOME:-$HOME/.cache}/dlog/sql/debug"; do
    [ -d "$built/incremental" ] && [ -d "$built/build" ] || continue
    # Each build has a folder build/PACKAGE/HASH, and only dlog's crates have incremental caches.
    find "$built/build" -mindepth 3 -maxdepth 3 -path "$built/build/dlog*/out" -mtime +6 -printf '%h\0' | xargs -0r rm -rf
    find "$built/incremental" -mindepth 1 -maxdepth 1 -mtime +6 -exec rm -rf {} +
done
