#!/usr/bin/env bash
# Builds and checks dlog-sql. It has a workspace of its own, sql/, which is compiled in a cache, so that all clones of
# this user share DataFusion, and the builds of the sources that they have in common.
#
#   scripts/build/sql.sh build    unoptimised, and copied beside target/debug/dlog
#   scripts/build/sql.sh dist     optimised, and copied beside target/dist/dlog
#   scripts/build/sql.sh test     its unit tests
#   scripts/build/sql.sh lint     clippy
#   scripts/build/sql.sh test-linted   the unit tests as `lint` compiles them, which saves a build
#   scripts/build/sql.sh clean    removes the unoptimised builds of dlog's crates, and keeps DataFusion
set -euo pipefail
cd "$(dirname "$0")/../.."

# As in the settings that scripts/setup.sh writes. If they appeared later, DataFusion would be compiled again.
export AWS_LC_SYS_NO_JITTER_ENTROPY=1
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dlog/sql
of_sql=(--locked --manifest-path "$cache/sources/sql/Cargo.toml" --target-dir "$cache")
# Another clone must not replace the program between its build and its copy.
mkdir -p "$cache"
exec 9>"$cache.lock"
flock 9

# Cargo goes by paths and times, so it gets a copy of the sources in which a crate is new exactly if its bytes have changed.
mkdir -p "$cache/sources"
sources=(Cargo.toml sql)
for crate in {,node/,tools/}dlog-*; do
    if grep -qxF "name = \"${crate##*/}\"" sql/Cargo.lock; then sources+=("$crate"); fi
done
for source in "${sources[@]}"; do
    if diff --recursive --brief --exclude target "$source" "$cache/sources/$source" >/dev/null 2>&1; then continue; fi
    rm -rf "$cache/sources/$source"
    tar --create --dereference --exclude target "$source" | tar --extract --touch --directory "$cache/sources"
done

# place FROM TO: the rename leaves a running copy of the old program alone.
place() {
    install -D "$cache/$1/dlog-sql" "$target/$2/dlog-sql.$$"
    mv "$target/$2/dlog-sql.$$" "$target/$2/dlog-sql"
}

# `cargo clippy` would first check all of DataFusion. This way uses what `build` has compiled.
lint() { RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo rustc "${of_sql[@]}" "$@" --bin dlog-sql --profile test -- -D warnings; }

case ${1:-} in
build)
    cargo build "${of_sql[@]}"
    place debug debug
    ;;
dist)
    cargo build "${of_sql[@]}" --release
    place release dist
    ;;
test) cargo test "${of_sql[@]}" ;;
lint) lint ;;
test-linted)
    program=$(lint --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')
    (cd sql && "$program")
    ;;
clean) sed -n 's/^name = "\(dlog-.*\)"$/--package=\1/p' sql/Cargo.lock | xargs -r cargo clean "${of_sql[@]}" ;;
*)
    echo "usage: $0 build|dist|test|lint|test-linted|clean" >&2
    exit 2
    ;;
esac
