#!/usr/bin/env bash
# Compiles the binary of the last release from its commit, once for all clones of this user, and prints its path. The tests of
# upgrades run it beside the one of this clone.
#
# Where the clone doesn't have that commit it says so and prints nothing: then those tests are skipped.
set -euo pipefail
cd "$(dirname "$0")/.."

commit=ce388af

say() { printf 'released: %s\n' "$*" >&2; }

cache=${XDG_CACHE_HOME:-$HOME/.cache}/dlog
folder=$cache/released-$commit
# One that another system compiled may not run here.
if "$folder/dlog" --version >/dev/null 2>&1; then
    echo "$folder/dlog"
    exit 0
fi
if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    say "this clone doesn't have commit $commit, the last release: \`git fetch --unshallow\` brings it"
    exit 0
fi

mkdir -p "$cache"
work=$(mktemp -d "$cache/making.XXXXXXXX")
trap 'rm -rf "$work"' EXIT
started=$SECONDS
say "compiling the last release, once: a minute or two"
git archive "$commit" | tar -x -C "$work"

# With this clone's profile, what it has compiled of other people's crates serves both. Links to them leave its folder as it is.
if [ -f .cargo/config.toml ]; then
    mkdir "$work/.cargo"
    cp .cargo/config.toml "$work/.cargo/"
fi
sed -n '/^\[profile\.dev/,/^\[profile\.dist\]/p' Cargo.toml | sed '$d' >"$work/profile.toml"
own=(dlog-core dlog-storage dlog-replication dlog-consensus dlog-shard dlog-groups dlog-protocol dlog-client dlog-server)
quick=()
for crate in "${own[@]}"; do quick+=(--config "profile.dev.package.$crate.opt-level=0"); done
compiled=${CARGO_TARGET_DIR:-target}/debug
into=$work/target/debug
if [ -d "$compiled/.fingerprint" ]; then
    mkdir -p "$into"
    cp -a "$compiled/.fingerprint" "$compiled/build" "$into/"
    cp -al "$compiled/deps" "$into/" 2>/dev/null || rm -rf "$work/target"
    rm -rf "$into"/{.fingerprint,build,deps}/{,lib}dlog*
fi
(cd "$work" && CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0 \
    cargo build --config profile.toml "${quick[@]}" --quiet --workspace --locked --bin dlog >&2)

mkdir -p "$folder"
mv "$work/target/debug/dlog" "$folder/dlog"
say "done after $((SECONDS - started)) s"
echo "$folder/dlog"
