#!/usr/bin/env bash
# Lints and renders the Helm chart, and runs real nodes on loopback from what it renders
# (tests/helm). It takes helm from the PATH, or else installs it into a cache with micromamba.
set -euo pipefail
cd "$(dirname "$0")/../.."

tools=${XDG_CACHE_HOME:-$HOME/.cache}/dlog-ci/tools/helm
if ! command -v helm >/dev/null; then
    if ! [ -x "$tools/bin/helm" ]; then
        if ! command -v micromamba >/dev/null; then
            printf '*** SKIPPED the Helm chart: neither helm nor micromamba is installed ***\n' >&2
            exit 0
        fi
        rm -rf "$tools"
        micromamba create --yes --quiet --prefix "$tools" --channel conda-forge 'kubernetes-helm=4'
    fi
    PATH=$PATH:$tools/bin
fi

DLOG_BIN=$(realpath -m "${CARGO_TARGET_DIR:-target}")/debug/dlog
export DLOG_BIN
[ -x "$DLOG_BIN" ] || { echo "helm: there is no $DLOG_BIN: run \`make build\` first" >&2; exit 1; }

scripts/setup.sh --python
python3 -B -m unittest discover --verbose --start-directory tests/helm "$@"
