#!/usr/bin/env bash
# Installs Azurite, the emulator of Azure's storage, and Azure's client with npm, and prints the folder that has them.
#
# Without npm it says so and prints nothing: then that test is skipped.
set -euo pipefail
cd "$(dirname "$0")/../.."

folder=$PWD/target/azurite
packages=(azurite@3.35.0 @azure/storage-blob@12.28.0)
if [ "$(cat "$folder/complete" 2>/dev/null)" != "${packages[*]}" ]; then
    if ! command -v npm >/dev/null; then
        echo "npm, which installs Azurite, is missing" >&2
        exit 0
    fi
    mkdir -p "$folder"
    npm install --prefix "$folder" --ignore-scripts --no-audit --no-fund --no-update-notifier "${packages[@]}" >&2
    echo "${packages[*]}" >"$folder/complete"
fi
printf '%s\n' "$folder/node_modules"
