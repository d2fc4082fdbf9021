#!/usr/bin/env bash
# Checks dependencies, licences and sources with cargo-deny (deny.toml), which it installs into its own cache when missing.
# Advisories are checked where their database can be reached, and it says so where not.
set -euo pipefail
cd "$(dirname "$0")/../.."

version=0.19.0
tools=${XDG_CACHE_HOME:-$HOME/.cache}/dlog-ci/tools/cargo-deny-$version
export PATH="$tools/bin:$PATH"

download() {
    command -v micromamba >/dev/null &&
        micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge "cargo-deny=$version" >&2
}

# Not optimized: it runs for a second, and optimizing it takes many minutes.
compile() {
    CARGO_TARGET_DIR="$tools/build" CARGO_PROFILE_DEV_DEBUG=false \
        cargo install --debug --locked --quiet --root "$tools" --version "$version" cargo-deny
    rm -rf "$tools/build"
}

if ! cargo deny --version 2>/dev/null | grep -qx "cargo-deny $version"; then
    echo "lint: installing cargo-deny $version into $tools, once" >&2
    rm -rf "$tools"
    download || compile
fi

cargo deny --locked check --show-stats bans licenses sources
# DataFusion brings second versions of crates, and the exceptions for the node's crates don't apply.
of_sql=(--locked --manifest-path sql/Cargo.toml --log-level error check --allow duplicate)
cargo deny "${of_sql[@]}" --show-stats bans licenses sources

database=https://github.com/RustSec/advisory-db
if timeout 60 cargo deny fetch db >/dev/null 2>&1; then
    cargo deny --locked check advisories
    cargo deny "${of_sql[@]}" advisories
else
    echo "*** SKIPPED the check of advisories: $database cannot be reached ***" >&2
fi
