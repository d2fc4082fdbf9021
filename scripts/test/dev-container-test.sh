#!/usr/bin/env bash
# Runs the first command and the Compose file of docs/containers.md. It is a part of scripts/test/compose-test.sh, which
# removes all that has the project's label.
#
#   scripts/test/dev-container-test.sh IMAGE PROJECT COMPOSE…
set -euo pipefail
page=$(dirname "$0")/../../docs/containers.md
image=$1 project=$2 compose=("${@:3}")
name=$project-dev label=com.docker.compose.project=$project

if ! command -v kcat >/dev/null || (exec 3<>/dev/tcp/127.0.0.1/9092) 2>/dev/null; then
    echo '*** SKIPPED one container: it needs kcat, and the port 9092 ***' >&2
    exit
fi
outside() { timeout 60 kcat -X broker.address.family=v4 -b localhost:9092 "$@"; }
expect() {
    if [ "$1" != "$2" ]; then
        echo "one container: FAILED: expected '$1', and got '$2'" >&2
        exit 1
    fi
}

docker volume create --label "$label" "$name" >/dev/null
wanted=
for record in first second; do
    docker run --detach --name "$name" --label "$label" --volume "$name:/var/lib/dlog" \
        -p 127.0.0.1:9092:9092 -e DLOG_DEV=true "$image" >/dev/null
    docker exec "$name" dlog cluster health --wait --timeout 90s >/dev/null
    echo $record | outside -P -t greetings
    wanted+=$record
    expect "$wanted" "$(outside -C -t greetings -e -q -f %s)"
    docker rm --force "$name" >/dev/null
done

# A tmpfs belongs to root, and OpenShift chooses the user.
for how in --tmpfs=/var/lib/dlog --user=1000650000:0; do
    docker run --detach --name "$name" --label "$label" "$how" -e DLOG_DEV=true "$image" >/dev/null
    docker exec "$name" dlog cluster health --wait --timeout 90s >/dev/null
    docker rm --force --volumes "$name" >/dev/null
done

awk '/^```yaml/ { inside = 1; next } inside && /^```/ { exit } inside' "$page" | sed "s/image: dlog/image: $image/" >one.yml
compose+=(--file one.yml)
"${compose[@]}" up --detach >/dev/null 2>&1
"${compose[@]}" exec -T kafka dlog cluster health --wait --timeout 90s >/dev/null
echo order | outside -P -t orders -p 5
expect order "$(docker run --rm --network "${project}_default" "$image" consume orders --server kafka:29092)"
"${compose[@]}" down --volumes >/dev/null 2>&1
echo "one container: it serves its host and its network, and keeps its records on a volume" >&2
