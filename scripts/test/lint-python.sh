#!/usr/bin/env bash
# Checks the format and the usual faults of all Python with ruff (ruff.toml), and the types of that outside tests with
# mypy (mypy.ini). It installs both into its own cache when missing.
set -euo pipefail
cd "$(dirname "$0")/../.."

tools=${XDG_CACHE_HOME:-$HOME/.cache}/dlog-ci/tools/python-lint
mkdir -p "$(dirname "$tools")"
{
    printf '%s\n' ruff==0.17.8 mypy==2.5.0
    # mypy needs the libraries that the examples import, in the versions that the tests run them with.
    grep -E '^(confluent-kafka|cryptography)==' tests/interop/requirements.txt
} >"$tools.txt"

scripts/setup.sh --python
scripts/fetch/python-env.sh "$tools" "$tools.txt"
"$tools/bin/ruff" format --quiet --check .
"$tools/bin/ruff" check --quiet .
"$tools/bin/mypy" --no-error-summary
