#!/usr/bin/env bash
# Installs SeaweedFS, the S3 server of the tiering tests, into a cache with micromamba, and prints the path of its program.
#
# Without micromamba it says so and prints nothing: then those tests are skipped.
set -euo pipefail

version=4.18
tools=${XDG_CACHE_HOME:-$HOME/.cache}/dlog-ci/tools/seaweedfs-$version
mkdir -p "$(dirname "$tools")"
# Several tests ask at once.
exec 9>"$tools.lock"
flock 9
if ! [ -e "$tools/complete" ]; then
    if ! command -v micromamba >/dev/null; then
        echo "micromamba, which installs SeaweedFS, is missing" >&2
        exit 0
    fi
    rm -rf "$tools"
    micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge "seaweedfs=$version" >&2
    touch "$tools/complete"
fi
printf '%s\n' "$tools/bin/weed"
