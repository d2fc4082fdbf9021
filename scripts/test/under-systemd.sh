#!/usr/bin/env bash
# The life of dlog.service under a real systemd. scripts/test/install-test.sh boots a container that runs this, with the
# unit enabled for n1 of three nodes.
set -euxo pipefail

members=$(sed -n 's/^initial_cluster = "\(.*\)"/\1/p' /etc/dlog/dlog.toml)
status() { systemctl show dlog --property StatusText --value; }
await() {
    local deadline=$((SECONDS + 120))
    until "$@"; do
        [ $SECONDS -lt $deadline ]
        sleep 0.5
    done
}
says() { [[ $(status) == $1 ]]; }
start_peers() {
    peers=()
    for n in 2 3; do
        dlog serve --name n$n --data-dir /tmp/n$n --initial-cluster "$members" --listen 127.0.0.1:7${n}11 \
            --peer-listen 127.0.0.1:7${n}12 --ops-listen 127.0.0.1:7${n}13 2>>/tmp/peers.log &
        peers+=($!)
    done
}
kill_peers() {
    kill -9 "${peers[@]}"
    wait "${peers[@]}" || true
}

# The machine finishes booting without a majority.
booted() { [[ $(systemctl is-system-running) =~ running|degraded ]]; }
await booted
systemctl is-active multi-user.target dlog
says 'not ready: *n2*'

start_peers
await says ready
dlog topic create orders
seq 100 | dlog produce orders
dlog cluster health --wait

# A restart returns only when the node is ready, also after the time for which it holds up a boot.
kill_peers
systemctl restart dlog &
restart=$!
sleep 15
kill -0 $restart
says 'not ready: *majority*'
start_peers
wait $restart
dlog cluster health --wait

# Root is told how to recover, and that works.
kill_peers
systemctl stop dlog
flags="--data-dir /var/lib/dlog --accept-loss --yes"
dlog recover $flags 2>/tmp/advice && exit 1
advice=$(sed -n 's/.*as that user: \(.*\) …$/\1/p' /tmp/advice)
eval "${advice:?} $flags"
systemctl start dlog
dlog consume orders | cmp - <(seq 100)
touch /srv/passed
