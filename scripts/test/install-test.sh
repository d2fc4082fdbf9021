#!/usr/bin/env bash
# Installs dlog in a bare Debian, outside of any clone, each way that docs/install.md names, and has each installed binary do the main
# job: a node starts, records go in and come out, it stops in order. The .deb is installed, upgraded beside a running node and purged.
#
#   scripts/test/install-test.sh [--packages] [BINARY]     as root; BINARY is packed (default: target/debug/dlog); --packages leaves cargo out
#   SUITE=trixie MIRROR=http://… KEEP=1  another Debian, another mirror, keep the folder afterwards
#
# `cargo install` takes the RocksDB of scripts/build/rocksdb.sh, and other people's crates as target/debug has them.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { printf 'install-test: %s\n' "$*" >&2; }
die() {
    say "FAILED: $*"
    exit 1
}
. scripts/test/bare-debian.sh

packages=ca-certificates,iproute2,man-db,systemd,dbus
with_cargo=yes
if [ "${1:-}" = --packages ]; then
    with_cargo=
    shift
else
    packages=$packages,git,g++,libclang-dev
fi

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
scripts/build/package.sh "${1:-$target/debug/dlog}"

top=$(mktemp -d "${TMPDIR:-/tmp}/dlog-install.XXXXXXXX")
root=$top/root
compiled=$target/install-test
trap 'rm -rf "$compiled"; [ -n "${KEEP:-}" ] && say "kept: $root" || rm -rf "$top"' EXIT
make_debian "$root" "$packages"
cp "$target"/package/dlog* tests/data/flights-20k.jsonl.gz "$root/srv/"
# The same package with a higher version.
dpkg-deb --raw-extract "$root"/srv/dlog_*.deb "$top/next"
sed -i 's/^Version: .*/Version: 99.0/' "$top/next/DEBIAN/control"
dpkg-deb --root-owner-group -Znone --build "$top/next" "$root/srv/next.deb" >/dev/null

# What every binary has to do. It has a network of its own: the usual ports are free there.
cat >"$root/srv/job.sh" <<'JOB'
set -euo pipefail
ip link set lo up
# start COMMAND…: a node, until it takes writes.
start() {
    "$@" 2>/tmp/node.log & node=$!
    until grep -qx ready /tmp/node.log; do
        kill -0 $node 2>/dev/null || { cat /tmp/node.log; exit 1; }
        sleep 0.1
    done
}
stop() {
    kill $node
    wait $node
}
main_job() {
    dlog topic create "$1"
    seq 1000 | dlog produce "$1"
    dlog consume "$1" | cmp - <(seq 1000)
}
query() {
    dlog topic create flights
    zcat /srv/flights-20k.jsonl.gz | dlog produce flights
    dlog sql "select origin, avg(dep_delay) from flights group by 1" | grep '^EWR *11.9885'
}
JOB
cat >"$root/srv/plain.sh" <<'JOB'
. /srv/job.sh
cd /
dlog --version
start dlog serve --name n1 --data-dir /tmp/data
main_job events
query
stop
dlog verify --data-dir /tmp/data
rm -r /tmp/data
JOB

# ---- The .deb --------------------------------------------------------------------------------------------------------

# Stands for a systemd that runs, and notes what it is asked for.
cat >"$root/srv/systemctl" <<'STUB'
#!/bin/sh
echo "$*" >>/srv/asked
STUB
chmod +x "$root/srv/systemctl"
cat >"$root/srv/deb.sh" <<'JOB'
. /srv/job.sh
unit=/usr/lib/systemd/system/dlog.service
asked() { cat /srv/asked 2>/dev/null || true; }

apt-get install --yes --quiet /srv/dlog_*.deb
systemd-analyze verify dlog.service dlog-sql.service 2>&1 | { ! grep .; }
man --where dlog dlog-topic-create dlog-serve dlog-sql-serve
man dlog-serve | grep -q -- --data-dir
[ "$(stat -c '%U %a' /var/lib/dlog)" = "dlog 700" ]
systemctl is-enabled dlog.service && exit 1
systemctl enable dlog.service

# From here on there seems to be a systemd.
mkdir -p /run/systemd/system
mv /usr/bin/systemctl /usr/bin/systemctl.real
cp /srv/systemctl /usr/bin/systemctl

# As the unit would have it.
install -m 0644 /usr/share/doc/dlog/examples/dlog.toml /etc/dlog/dlog.toml
read -ra command < <(sed -n 's/^ExecStart=//p' $unit)
start setpriv --reuid=dlog --regid=dlog --clear-groups --no-new-privs "${command[@]}"
main_job before
query

dpkg --install /srv/next.deb | tee /tmp/said
grep -q 'systemctl restart dlog' /tmp/said
[ "$(asked | sort -u)" = "--system daemon-reload" ] || { asked; exit 1; }
main_job during
stop
start setpriv --reuid=dlog --regid=dlog --clear-groups --no-new-privs "${command[@]}"
dlog consume before | cmp - <(seq 1000)
stop

dpkg --remove dlog
asked | grep -q 'stop.*dlog.service'
dpkg --purge dlog | tee /tmp/said
grep -q '/var/lib/dlog stays' /tmp/said
[ -e /var/lib/dlog/identity ] && [ -e /etc/dlog/dlog.toml ]
[ ! -L /etc/systemd/system/multi-user.target.wants/dlog.service ]
rm -r /run/systemd/system /etc/dlog /var/lib/dlog
mv /usr/bin/systemctl.real /usr/bin/systemctl
JOB
say "the .deb"
in_debian "$root" root "unshare --net bash /srv/deb.sh" || die "the .deb"

# ---- The tarball -----------------------------------------------------------------------------------------------------

say "the demo of the unpacked tarball, without Rust and without root"
in_debian "$root" nobody 'cd /tmp && tar -xzf /srv/dlog-*.tar.gz && PATH=/usr/bin dlog-*-linux/bin/dlog-demo' || die "the demo"

say "the tarball"
in_debian "$root" root '
    tar -xzf /srv/dlog-*.tar.gz --strip-components=1 -C /usr/local
    systemd-analyze verify dlog.service dlog-sql.service 2>&1 | { ! grep .; }
    unshare --net bash /srv/plain.sh
    rm /usr/local/bin/dlog /usr/local/bin/dlog-sql' || die "the tarball"

# ---- A real systemd --------------------------------------------------------------------------------------------------

scripts/setup.sh --nspawn
cp scripts/test/under-systemd.sh "$root/srv/"
# under_systemd NAME COMMAND: boots a copy of the Debian, in which the command has installed dlog.
under_systemd() {
    local copy=$top/booted
    say "$1 under systemd"
    cp -a "$root" "$copy"
    mkdir -p "$copy/etc/dlog"
    {
        cat deploy/dlog.toml
        echo 'initial_cluster = "n1=127.0.0.1:7412,n2=127.0.0.1:7212,n3=127.0.0.1:7312"'
    } >"$copy/etc/dlog/dlog.toml"
    printf '%s\n' '[Unit]' 'SuccessAction=poweroff' 'FailureAction=poweroff' '[Service]' 'ExecStart=/srv/under-systemd.sh' \
        'StandardOutput=append:/srv/log' '[Install]' 'WantedBy=multi-user.target' >"$copy/etc/systemd/system/life.service"
    in_debian "$copy" root "$2; systemctl enable dlog life"
    timeout 600 systemd-nspawn --quiet --directory "$copy" --boot --private-network --register=no --keep-unit \
        --console=passive --link-journal=no </dev/null || true
    [ -e "$copy/srv/passed" ] || { tail -n 40 "$copy/srv/log" >&2; die "$1 under systemd"; }
    rm -rf "$copy"
}
under_systemd "the tarball" 'tar -xzf /srv/dlog-*.tar.gz --strip-components=1 -C /usr/local'
under_systemd "the .deb" 'rm -r /usr/local/lib/systemd; dpkg --install /srv/dlog_*.deb'

# ---- cargo -----------------------------------------------------------------------------------------------------------

[ -n "$with_cargo" ] || {
    say "passed, without cargo"
    exit 0
}
git clone --quiet --bare --no-hardlinks . "$root/srv/dlog.git"
rocksdb=$(scripts/build/rocksdb.sh)

# Cargo knows compiled crates again if they stand at the same paths. Copies of them leave the folder of this clone as it is.
rm -rf "$compiled"
mkdir -p "$compiled/debug/build"
for built in "$target/debug" "${XDG_CACHE_HOME:-$HOME/.cache}/dlog/sql/debug"; do
    find "$built/build" -mindepth 1 -maxdepth 1 ! -name 'dlog*' -exec cp -a --reflink=auto -t "$compiled/debug/build" {} +
done
cargo_home=${CARGO_HOME:-$HOME/.cargo}
[ ! -r "$cargo_home/config.toml" ] || install -D "$cargo_home/config.toml" "$root$cargo_home/config.toml"
lent=("$rocksdb" "$rocksdb" "$cargo_home/registry" "$cargo_home/registry" "$compiled" /newcomer/compiled)
passed=(ROCKSDB_LIB_DIR="$rocksdb" ROCKSDB_STATIC=1 CARGO_HOME="$cargo_home" CARGO_TARGET_DIR=/newcomer/compiled CARGO_INCREMENTAL=0)
say "cargo install of dlog-sql"
in_debian "$root" root "cd / && cargo install --quiet --locked --debug --git file:///srv/dlog.git dlog-sql" || die "cargo install of dlog-sql"
for from in "--git file:///srv/dlog.git dlog-server" "--path /newcomer/dlog/dlog-server"; do
    say "cargo install $from"
    started=$SECONDS
    # The development profile: it compiles in less time, and how fast the binary is isn't asked here.
    in_debian "$root" root "
        [ -d /newcomer/dlog ] || git clone --quiet /srv/dlog.git /newcomer/dlog
        cd / && cargo install --quiet --locked --debug $from
        PATH=\$CARGO_HOME/bin:\$PATH unshare --net bash /srv/plain.sh
        cargo uninstall --quiet dlog-server" || die "cargo install $from"
    say "passed after $((SECONDS - started)) s"
done
say "passed"
