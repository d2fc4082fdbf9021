#!/usr/bin/env bash
# Compiles the binary of the last release from its commit, once for all clones of this user, and prints its
# path. The tests of upgrades run it beside the one of this clone.
#
# With RELEASED_PROFILE=perf it is optimised, for `dlog-bench --against`.
#
# Where the clone doesn't have that commit it says so and prints nothing: then those tests are skipped.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { printf 'released: %s\n' "$*" >&2; }

version=0.9.0
commit=4e92085c

cache=${XDG_CACHE_HOME:-$HOME/.cache}/dlog
profile=${RELEASED_PROFILE:-dev}
built=${RELEASED_PROFILE:-debug}
folder=$cache/released-$commit${RELEASED_PROFILE:+-$profile}
# Tests that start together wait for one build.
mkdir -p "$cache"
exec 9>"$folder.lock"
flock 9
# One that another system compiled may not run here.
if "$folder/dlog" --version >/dev/null 2>&1; then
    echo "$folder/dlog"
    exit 0
fi
if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    say "this clone doesn't have commit $commit, version $version: \`git fetch --unshallow\` brings it"
    exit 0
fi

work=$(mktemp -d "$cache/making.XXXXXXXX")
trap 'rm -rf "$work"' EXIT
started=$SECONDS
say "compiling version $version, once: a few minutes"
git archive "$commit" | tar -x -C "$work"

# With this clone's profile, what it has compiled of other people's crates serves both.
if [ -f .cargo/config.toml ]; then
    mkdir "$work/.cargo"
    cp .cargo/config.toml "$work/.cargo/"
fi
sed -n '/^\[profile\.dev/,/^\[profile\.dist\]/p' Cargo.toml | sed '$d' >"$work/profile.toml"
quick=()
for crate in "$work"/{,node/,tools/}dlog-*; do
    quick+=(--config "profile.dev.package.${crate##*/}.opt-level=0")
done
# The packages decide the features of dependencies, so they are those of the Makefile.
packages=(--workspace)
if [ "$profile" != dev ]; then
    packages=(-p dlog-server)
    ROCKSDB_LIB_DIR=$(scripts/build/rocksdb.sh --full)
    export ROCKSDB_LIB_DIR
fi
into=$work/target/$built
scripts/build/reuse-dependencies.sh "${CARGO_TARGET_DIR:-target}/$built" "$into"
(cd "$work" && CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0 \
    cargo build --config profile.toml "${quick[@]}" --quiet --profile "$profile" "${packages[@]}" --locked --bin dlog >&2)

mkdir -p "$folder"
mv "$into/dlog" "$folder/dlog"
say "done after $((SECONDS - started)) s"
echo "$folder/dlog"
