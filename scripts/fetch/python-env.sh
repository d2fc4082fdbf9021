#!/usr/bin/env bash
# Makes a Python environment with the packages of a requirements file, unless it is there already.
#
#   scripts/fetch/python-env.sh FOLDER REQUIREMENTS [OPTION OF PIP…]
#
# A Python that is newer than a pinned package has no wheel of it, and then gets newer versions. If the packages can't be
# had at all, it says so in a line that begins with *** SKIPPED, and exits with 77.
set -euo pipefail

folder=$1
wanted=$2
options=("${@:3}")

say() { printf 'python: %s\n' "$*" >&2; }
skip() {
    printf '*** SKIPPED all that needs %s: %s ***\n' "$wanted" "$*" >&2
    exit 77
}

# Only wheels: a compiler's errors would tell nobody anything.
install() {
    said=$("$folder/bin/pip" install --quiet --only-binary :all: --retries 2 --timeout 20 "$@" 2>&1) && return
    if grep -qiE 'connection broken|NewConnectionError|NameResolutionError|ConnectTimeout|ReadTimeout|ProxyError|Temporary failure in name|Network is unreachable' <<<"$said"; then
        skip "the Python package index cannot be reached"
    fi
    printf '%s\n' "$said" >&2
    grep -qE 'No matching distribution|ResolutionImpossible' <<<"$said" || exit 1
    return 1
}

stamp=$(python3 --version && cat "$wanted")
[ "$(cat "$folder/installed" 2>/dev/null)" != "$stamp" ] || exit 0
rm -rf "$folder"
python3 -m venv "$folder"
say "fetching the packages of $wanted"
if ! install "${options[@]}" --requirement "$wanted"; then
    say "$(python3 --version) lacks a wheel of these versions, so newer ones are tried"
    sed 's/==/>=/' "$wanted" >"$folder/newer.txt"
    # Without the options, because newer versions may need other packages.
    install --requirement "$folder/newer.txt" || skip "there are no wheels for $(python3 --version)"
fi
printf '%s\n' "$stamp" >"$folder/installed"
