#!/usr/bin/env bash
# Checks the format and the usual faults of all Python with ruff (ruff.toml), and the types of that outside tests with
# mypy (mypy.ini). It installs both into its own cache when missing.
set -euo pipefail
cd "$(dirname "$0")/.."

# mypy needs the libraries that the examples import, in the versions that the tests run them with.
libraries=$(grep -E '^(confluent-kafka|cryptography)==' tests/interop/requirements.txt)
packages="ruff==0.17.8 mypy==2.5.0 $libraries"
tools=${XDG_CACHE_HOME:-$HOME/.cache}/dlog-ci/tools/python-lint

scripts/setup.sh --python
if [ "$(cat "$tools/installed" 2>/dev/null)" != "$packages" ]; then
    rm -rf "$tools"
    python3 -m venv "$tools"
    "$tools/bin/pip" install --quiet --only-binary :all: --requirement <(tr ' ' '\n' <<<"$packages")
    echo "$packages" >"$tools/installed"
fi
"$tools/bin/ruff" format --quiet --check .
"$tools/bin/ruff" check --quiet .
"$tools/bin/mypy" --no-error-summary
