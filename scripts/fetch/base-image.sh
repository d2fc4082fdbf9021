#!/usr/bin/env bash
# Makes a Debian image from Debian's packages, for an engine that reaches no registry (as root).
#
#   scripts/fetch/base-image.sh debian:SUITE-slim
set -euo pipefail

image=$1
suite=${image#debian:} suite=${suite%-slim}
"$(dirname "$0")/../setup.sh" --debootstrap
top=$(mktemp -d "${TMPDIR:-/tmp}/dlog-image.XXXXXXXX")
trap 'rm -rf "$top"' EXIT
printf "image: making %s from Debian's packages (a minute)\n" "$image" >&2
timeout 900 debootstrap --variant=minbase "$suite" "$top/root" >"$top/log" 2>&1 || {
    tail -n 5 "$top/log" >&2
    exit 1
}
tar -C "$top/root" --exclude='./var/cache/apt/archives/*.deb' --exclude='./var/lib/apt/lists/*' \
    --exclude='./proc/*' --exclude='./sys/*' --exclude='./dev/*' -c . |
    docker import --change 'CMD ["bash"]' - "$image" >/dev/null
