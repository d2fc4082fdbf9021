#!/usr/bin/env bash
# Packages dlog-client and the two crates that it needs, and type-checks the packaged sources with
# their tests and examples, away from the repository's other files. target/crates is then the
# workspace to publish them from.
#
# This replaces the verification of `cargo package`, which would build every dependency again. With
# the workspace's lock file, profile and target folder, most of them are already checked.
set -euo pipefail
cd "$(dirname "$0")/../.."

crates=(dlog-records dlog-protocol dlog-client)
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
work=$target/crates-test
staged=$target/crates
rm -rf "$work" "$staged"
mkdir -p "$work" "$staged"

# Another project has the name dlog-core in the registry. Only this copy is renamed, because programs that depend on the
# package by path or git know it by that name. Its library stays dlog_core.
cp -rL dlog-core dlog-protocol dlog-client Cargo.lock "$staged/"
sed -e '/^members = /,/^default-members/c members = ["dlog-core", "dlog-protocol", "dlog-client"]' \
    -e 's/^dlog-core = { path/dlog-core = { package = "dlog-records", path/' -e '/^\[profile/,$d' Cargo.toml >"$staged/Cargo.toml"
sed -i -e 's/^name = "dlog-core"/name = "dlog-records"/' -e '$a\\n[lib]\nname = "dlog_core"' "$staged/dlog-core/Cargo.toml"

cargo package --quiet --allow-dirty --no-verify --exclude-lockfile --manifest-path "$staged/Cargo.toml" \
    --target-dir "$work" --workspace

for crate in "${crates[@]}"; do
    mkdir "$work/$crate"
    # Files in a package have a fixed old time, so cargo would take changed ones for unchanged.
    tar --extract --gzip --touch --strip-components 1 --file "$work/package/$crate"-*.crate --directory "$work/$crate"
    cmp LICENSE "$work/$crate/LICENSE"
done
# Only documentation tests include the guide, and `cargo check` doesn't compile those.
cmp docs/client.md "$work/dlog-client/GUIDE.md"
cmp docs/client-producing.md "$work/dlog-client/PRODUCING.md"
cmp docs/client-consuming.md "$work/dlog-client/CONSUMING.md"

cp Cargo.lock "$work/"
{
    printf '[workspace]\nresolver = "3"\nmembers = [%s]\n' "$(printf '"%s", ' "${crates[@]}")"
    echo '[patch.crates-io]'
    for crate in dlog-records dlog-protocol; do echo "$crate.path = \"$crate\""; done
    sed -n '/^\[profile\.dev\]/,/^\[profile\.release\]/p' Cargo.toml
} >"$work/Cargo.toml"

cargo check --quiet --manifest-path "$work/Cargo.toml" --target-dir "$target" --workspace --all-targets
echo "crates: ${crates[*]} are packaged, and their packaged sources compile" >&2
