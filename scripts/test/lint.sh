#!/usr/bin/env bash
# Runs lints, the fastest first.
#
#   scripts/test/lint.sh [LINT…]     default: all
set -euo pipefail
cd "$(dirname "$0")/../.."

all=(format python tidy dependencies clippy rustdoc sql)
[ $# -gt 0 ] || set -- "${all[@]}"
for lint in "$@"; do
    case $lint in
    format)
        cargo fmt --all --check
        cargo fmt --manifest-path sql/Cargo.toml --check
        ;;
    python) scripts/test/lint-python.sh ;;
    # Without dlog-features it compiles only a few small crates, and needs no RocksDB.
    tidy) cargo test --locked --quiet -p dlog-tidy --test house ;;
    dependencies) scripts/test/deny.sh ;;
    clippy)
        scripts/setup.sh
        cargo clippy --workspace --all-targets --locked -- -D warnings
        ;;
    rustdoc)
        scripts/setup.sh
        RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" \
            cargo doc --workspace --no-deps --document-private-items --locked
        ;;
    sql) scripts/build/sql.sh lint ;;
    *)
        echo "there is no lint $lint: choose from ${all[*]}" >&2
        exit 2
        ;;
    esac
done
