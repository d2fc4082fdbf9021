#!/usr/bin/env bash
# Lets a new build folder begin with the dependencies that another one has compiled, which saves most of a first build.
#
#   scripts/build/reuse-dependencies.sh FROM TO      two folders of one profile, such as target/debug
#
# Cargo checks each of them as usual, and compiles what doesn't fit. dlog's own crates are left out: cargo knows their
# sources only by relative paths and times, so it could take another clone's build for this one's. FROM stays as it is.
set -euo pipefail

from=$1
to=$2
# Two builds of one crate may differ, so they must not be mixed.
[ -d "$from/.fingerprint" ] && [ ! -e "$to/.fingerprint" ] || exit 0

mkdir -p "$to"
# The lock waits for a cargo that is at work there.
exec 9<"$from/.cargo-lock"
flock --shared 9
# The file of a library is replaced and never changed, so a link will do where the file system is the same.
for folder in build deps .fingerprint; do
    own=(-name 'dlog*' -o -name 'libdlog*')
    how=(-a)
    if [ $folder = deps ]; then
        own+=(-o ! '(' -name 'lib*' -o -name '*.d' ')')
        # Only a trial tells, because two mounts of one file system allow no link either.
        if ln "$from/.cargo-lock" "$to/link" 2>/dev/null; then
            rm "$to/link"
            how=(-al)
        fi
    fi
    mkdir -p "$to/$folder"
    find "$from/$folder" -mindepth 1 -maxdepth 1 ! '(' "${own[@]}" ')' -exec cp "${how[@]}" -t "$to/$folder" {} +
done
