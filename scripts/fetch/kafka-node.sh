#!/usr/bin/env bash
# Installs KafkaJS, its codecs and an OpenID Connect provider, and prints the folder that NODE_PATH must name.
set -euo pipefail
cd "$(dirname "$0")/../.."

command -v npm >/dev/null || {
    echo "kafka: npm is missing: install Node.js 26 or newer with npm, and run the same command again" >&2
    exit 1
}
folder=$PWD/target/kafka/node
packages=(kafkajs@2.2.4 kafkajs-snappy@1.1.0 lz4-napi@2.10.0 fzstd@0.1.1 oidc-provider@9.17.0)
if [ "$(cat "$folder/complete" 2>/dev/null)" != "${packages[*]}" ]; then
    mkdir -p "$folder"
    npm install --prefix "$folder" --ignore-scripts --no-audit --no-fund --no-update-notifier "${packages[@]}" >&2
    echo "${packages[*]}" >"$folder/complete"
fi
printf '%s\n' "$folder/node_modules"
