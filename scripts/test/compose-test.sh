#!/usr/bin/env bash
# Brings the compose file up for real: runs the tour of deploy/README.md, then looks at what a tour can't show (who the nodes
# run as, what brings them back and what doesn't). Skips, loudly, where there is no engine or no way to a base image;
# scripts/test/with-engine.sh starts an engine for it. With --fetch it only gets the base image.
#
# Everything that it makes has a name of its own and is removed at the end, whatever happens; only Debian's image stays.
set -euo pipefail
cd "$(dirname "$0")/../.."
repository=$PWD

say() { printf 'compose: %s\n' "$*" >&2; }
die() {
    say "FAILED: $*"
    exit 1
}
skip() {
    printf '\n*** SKIPPED the compose test: %s ***\n\n' "$*" >&2
    exit 0
}

# ---- What is there ---------------------------------------------------------------------------------------------------

command -v docker >/dev/null || skip "there is no docker"
timeout 20 docker info >/dev/null 2>&1 || skip "no container engine answers"

# Debian's image under the name that the Dockerfile uses: pulled where there is a registry, else made from packages.
base=$(sed -n 's/^FROM \([^ ]*\) AS base$/\1/p' deploy/Dockerfile)
if ! docker image inspect "$base" >/dev/null 2>&1; then
    if [ -n "${DLOG_ENGINE_NETWORK:-}" ] || ! timeout 120 docker pull --quiet "$base" >/dev/null 2>&1; then
        [ "$(id -u)" -eq 0 ] || skip "$base can't be pulled, and only root can make it from Debian's packages"
        scripts/fetch/base-image.sh "$base" || skip "$base can neither be pulled nor made from Debian's packages"
    fi
fi
[ "${1:-}" != --fetch ] || exit 0
# The published ports are in the engine's network.
[ -z "${DLOG_ENGINE_NETWORK:-}" ] || exec nsenter --net="$DLOG_ENGINE_NETWORK" env -u DLOG_ENGINE_NETWORK scripts/test/compose-test.sh

top=$(mktemp -d "${TMPDIR:-/tmp}/dlog-compose.XXXXXXXX")
project=dlog-test-$$
image=dlog-test:$$
mkdir "$top/bin"
if docker compose version >/dev/null 2>&1; then
    compose=(docker compose)
elif command -v docker-compose >/dev/null; then
    compose=(docker-compose)
    # The documents write `docker compose`; 1.29 is called otherwise.
    real=$(command -v docker)
    printf '#!/bin/sh\nif [ "$1" = compose ]; then shift; exec docker-compose "$@"; fi\nexec "%s" "$@"\n' "$real" >"$top/bin/docker"
    chmod +x "$top/bin/docker"
else
    rm -rf "$top"
    skip "there is neither docker compose nor docker-compose"
fi
# Without its plug-in, BuildKit can't be asked for; the file needs nothing of it.
docker buildx version >/dev/null 2>&1 || export DOCKER_BUILDKIT=0 COMPOSE_DOCKER_CLI_BUILD=0

cleanup() {
    local code=$? id
    trap - EXIT INT TERM
    if [ $code -ne 0 ]; then
        for id in $(docker ps --all --quiet --filter "label=com.docker.compose.project=$project"); do
            printf -- '--- %s\n' "$(docker inspect --format '{{.Name}} {{.State.Status}} {{.State.ExitCode}}' "$id")"
            docker logs --tail 15 "$id" 2>&1
        done >&2
    fi
    # By label, so that nothing else is met, and each kind on its own, so that nothing is left.
    for id in $(docker ps --all --quiet --filter "label=com.docker.compose.project=$project"); do docker rm --force "$id"; done
    docker rm --force "$project-refused"
    for id in $(docker volume ls --quiet --filter "label=com.docker.compose.project=$project"); do docker volume rm "$id"; done
    for id in $(docker network ls --quiet --filter "label=com.docker.compose.project=$project"); do docker network rm "$id"; done
    docker rmi --no-prune=false "$image"
    rm -rf "$top"
    exit $code
} >/dev/null 2>&1
trap cleanup EXIT
trap 'exit 130' INT TERM

# ---- The tour --------------------------------------------------------------------------------------------------------

# What a clone with a build in it holds, as far as the image is concerned.
binary=$(realpath -m "${CARGO_TARGET_DIR:-target}")/debug/dlog
[ -x "$binary" ] || die "there is no $binary: run \`make build\` first"
mkdir -p "$top/clone/deploy" "$top/clone/target/debug"
cp deploy/Dockerfile deploy/docker-compose.yml "$top/clone/deploy/"
cp .dockerignore LICENSE "$top/clone/"
scripts/build/notices.sh | gzip >"$top/THIRD-PARTY.gz"
cd "$top/clone"

is_free() { ! (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }
for ports in 74 174 184 194 204 214 224 234 none; do
    [ "$ports" != none ] || skip "no ten free ports on 127.0.0.1"
    for end in 11 13 14 15 21 23 31 33 41 43; do is_free "$ports$end" || continue 2; done
    break
done
export COMPOSE_PROJECT_NAME=$project DLOG_COMPOSE_IMAGE=$image DLOG_COMPOSE_PORTS=$ports COMPOSE_FILE=deploy/docker-compose.yml
"${compose[@]}" config --quiet || die "the compose file is not valid for $("${compose[@]}" version --short)"
build() { docker build --quiet --force-rm --file deploy/Dockerfile --target runtime --tag "$image" "$@" . >/dev/null; }
build --build-arg BINARY=none || die "a fresh clone doesn't get as far as the build inside the image"
docker rmi "$image" >/dev/null
install /bin/false target/debug/dlog
if build 2>"$top/said"; then die "an image is built of a binary that doesn't start"; fi
grep -q 'target/debug/dlog is missing or does not run' "$top/said" || die "a binary that doesn't start: $(cat "$top/said")"
mkdir target/dist
touch target/dist/dlog
if build --build-arg BINARY=target/dist/dlog 2>"$top/said"; then die "a release's image is built without its licences"; fi
grep -q 'make notices' "$top/said" || die "a release's image without its licences: $(cat "$top/said")"
cp "$binary" "$binary-sql" target/debug/
if ! build 2>"$top/said"; then
    if grep -q "GLIBC.* not found" "$top/said"; then skip "the binary built here does not run on $base"; fi
    die "the image can't be built after a plain \`make build\`: $(cat "$top/said")"
fi
docker rmi "$image" >/dev/null
mv "$top/THIRD-PARTY.gz" target/
build || die "the image can't be built"
timeout 60 docker run --rm "$image" --version >/dev/null || die "the image doesn't start"
docker run --rm --entrypoint sh "$image" -c 'cd /usr/share/doc/dlog && grep -q Apache LICENSE && zgrep -q ^raft THIRD-PARTY.gz' ||
    die "the image lacks its licences"

PATH="$top/bin:$PATH" DOCS_FOLDER=$top/clone DOCS_TIMEOUT=600 "$repository/scripts/test/docs.sh" --in compose deploy/README.md

"$repository/scripts/test/dev-container-test.sh" "$image" "$project" "${compose[@]}"

# ---- What a tour can't show ------------------------------------------------------------------------------------------

container() { "${compose[@]}" ps --quiet "$1"; }
until_true() {
    local what=$1 deadline=$((SECONDS + 90))
    shift
    until "$@"; do
        [ $SECONDS -lt $deadline ] || die "$what did not happen within 90 s"
        sleep 0.5
    done
}
state() { docker inspect --format "{{$2}}" "$1"; }

"${compose[@]}" up --detach >/dev/null 2>&1
n1=$(container n1) n3=$(container n3)
is_healthy() { [ "$(state "$1" .State.Health.Status)" = healthy ]; }
for node in n1 n2 n3; do until_true "$node is healthy" is_healthy "$(container $node)"; done
say "the engine calls all three healthy"

# Whoever asks is told addresses that he can reach. dlog's own client has gone to them in the tour, on the host and in containers.
knows_three() {
    brokers=$(timeout 20 kcat -F "$top/kcat.conf" -b "localhost:${ports}11" -L | sed -n 's/^  broker [0-9]* at \([^ ]*\).*/\1/p')
    [ "$(wc -w <<<"$brokers")" -eq 3 ]
}
docker exec "$n1" dlog user create kcat --save - >"$top/kcat.login"
"$binary" login show --for librdkafka --login "$top/kcat.login" >"$top/kcat.conf"
if "$binary" topic list -s "localhost:${ports}11" 2>/dev/null; then die "the cluster is open"; fi
[ -z "$(docker exec "$n1" find /etc/dlog /var/lib/dlog -name ca.key)" ] || die "a node can read the CA's key"
if command -v kcat >/dev/null; then
    until_true "a Kafka client on the host is told of three nodes" knows_three
    for broker in $brokers; do
        timeout 20 kcat -F "$top/kcat.conf" -b "$broker" -L >/dev/null || die "a Kafka client on the host is told of $broker, and can't reach it"
    done
    say "a Kafka client on the host reaches ${brokers//$'\n'/, }"
fi
secret=$(grep -oP 'dlog_\w{10}_\K\w{43}' "$top/kcat.login")
[ -z "$(docker exec "$n1" grep -rlsF "$secret" /var/lib/dlog; "${compose[@]}" logs 2>&1 | grep -F "$secret")" ] || die "a node kept a token"

[ "$(docker exec "$n1" id -u)" = 7411 ] || die "the node doesn't run as an ordinary user"
if docker exec "$n1" sh -c 'echo >/usr/local/bin/x' 2>/dev/null; then die "the root file system can be written to"; fi
[ "$(docker exec "$n1" stat -c %a:%g /var/lib/dlog)" = 770:0 ] || die "others can look into the data directory"
if docker port "$n1" | grep -v -- '-> 127\.0\.0\.1:'; then die "a port is published beyond loopback"; fi
say "ordinary user, read-only root, ports on loopback"

# More often than a policy that counts would let it. A container between two starts has no process, told as 0: that would mean this
# script's own group.
crashes=6
came_back() {
    read -r restarts pid <<<"$(docker inspect --format '{{.RestartCount}} {{.State.Pid}}' "$n3")"
    [ "$restarts" -ge "$crash" ] && [ "$pid" -gt 0 ]
}
# An engine in a virtual machine or on another host names a process of that system. Here the same number is someone else's.
is_in_n3() { grep -qsF "$n3" "/proc/$1/cgroup"; }
if is_in_n3 $$; then die "this script is taken for a process of the container"; fi
for ((crash = 0; crash < crashes; crash++)); do
    until_true "a node that crashed $crash times comes back" came_back
    is_in_n3 "$pid" && kill -9 "$pid" 2>/dev/null || break
done
if [ $crash -eq $crashes ]; then
    until_true "a node that crashed $crashes times comes back" came_back
    until_true "it is healthy again" is_healthy "$n3"
    say "a node that crashed $crashes times came back by itself"
else
    printf '*** SKIPPED crashes of a container: its processes cannot be killed from here ***\n' >&2
fi

"${compose[@]}" stop n3 >/dev/null 2>&1
[ "$(state "$n3" .State.ExitCode)" = 0 ] || die "a stop ended with $(state "$n3" .State.ExitCode)"
policy=$(state "$n3" .HostConfig.RestartPolicy.Name)
volume=$(docker inspect --format '{{range .Mounts}}{{if .RW}}{{.Name}}{{end}}{{end}}' "$n3")
# Under the same policy, but another name: its data directory is not for it.
docker run --detach --name "$project-refused" --restart "$policy" --volume "$volume:/var/lib/dlog" "$image" serve --name other >/dev/null
was_refused() { [ "$(state "$project-refused" .State.ExitCode)" = 12 ]; }
until_true "a node that refuses its directory ends with 12" was_refused
began=$(state "$project-refused" .RestartCount)
sleep 10
tries=$(($(state "$project-refused" .RestartCount) - began))
[ $tries -le 8 ] || die "a node that refuses its directory was started $tries times within 10 s"
say "a node that refuses its directory is tried ever more seldom (exit 12, policy $policy)"
docker rm --force "$project-refused" >/dev/null
"${compose[@]}" down --volumes >/dev/null 2>&1
say "passed, with $("${compose[@]}" version --short) on $(docker version --format '{{.Server.Version}}')"
