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
[ -f "$from/.cargo-build-lock" ] && [ ! -e "$to/build" ] || exit 0

# The lock waits for a cargo that is at work there.
exec 9<"$from/.cargo-build-lock"
flock --shared 9
mkdir -p "$to/build"
find "$from/build" -mindepth 1 -maxdepth 1 ! -name 'dlog*' -exec cp -a --reflink=auto -t "$to/build" {} +
