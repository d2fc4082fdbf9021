#!/usr/bin/env bash
# Runs a command with a Docker engine. If none answers, it starts one for as long as the command runs
# (as root; scripts/setup.sh --ci installs it).
#
#   scripts/test/with-engine.sh COMMAND…
#
# That engine has a network namespace of its own, so it changes no route or firewall rule of this
# machine, and reaches no registry. DLOG_ENGINE_NETWORK names the namespace, in which its ports are.
set -euo pipefail

say() { printf 'engine: %s\n' "$*" >&2; }

if timeout 20 docker info >/dev/null 2>&1 || [ "$(id -u)" -ne 0 ] || ! command -v dockerd >/dev/null; then
    exec "$@"
fi

# Images stay for the next run.
data=${XDG_CACHE_HOME:-$HOME/.cache}/dlog/engine
run=$(mktemp -d "${TMPDIR:-/tmp}/dlog-engine.XXXXXXXX")
export DOCKER_HOST=unix://$run/socket
echo '{}' >"$run/daemon.json"
unshare --net --mount sh -c 'ip link set lo up && exec "$@"' sh \
    dockerd --config-file "$run/daemon.json" --host "$DOCKER_HOST" --pidfile "$run/pid" \
    --data-root "$data" --exec-root "$run/exec" >"$run/log" 2>&1 </dev/null &
engine=$!
trap 'kill $engine 2>/dev/null; wait $engine || true; rm -rf "$run"' EXIT

deadline=$((SECONDS + 120))
until docker info >/dev/null 2>&1; do
    if ! kill -0 $engine 2>/dev/null || [ $SECONDS -ge $deadline ]; then
        say "the engine didn't start. The end of its log:"
        tail -n 20 "$run/log" >&2
        exit 1
    fi
    sleep 0.2
done
say "started Docker $(docker version --format '{{.Server.Version}}')"
DLOG_ENGINE_NETWORK=/proc/$engine/ns/net "$@"
