#!/usr/bin/env bash
# Proof that a newcomer's machine needs nothing but make and a Rust toolchain: makes a bare Debian in a temporary folder, puts a
# clone of the last commit into it, and runs make's verbs there (default: demo, then test).
#
#   scripts/test/fresh-machine.sh [--user] [VERB…]     as root; --user runs the verbs as an ordinary user with sudo
#   SUITE=trixie MIRROR=http://… KEEP=1           another Debian, another mirror, keep the folder afterwards
#
# The toolchain of this machine is lent to it read-only; packages and crates are fetched over the network, as a newcomer would.
set -euo pipefail
cd "$(dirname "$0")/../.."

user=root
if [ "${1:-}" = --user ]; then
    user=newcomer
    shift
fi
verbs=("${@:-demo}")
[ $# -gt 0 ] || verbs=(demo test)

say() { printf 'fresh-machine: %s\n' "$*" >&2; }
die() {
    say "$@"
    exit 1
}
. scripts/test/bare-debian.sh

git rev-parse --verify --quiet HEAD >/dev/null || die "there is no commit to clone"
[ -z "$(git status --porcelain)" ] || say "note: what is not committed is not tried"

top=$(mktemp -d "${TMPDIR:-/tmp}/dlog-fresh.XXXXXXXX")
root=$top/root
# Nothing is mounted in this namespace, so this can never reach the lent toolchain.
trap '[ -n "${KEEP:-}" ] && say "kept: $root" || rm -rf "$top"' EXIT

packages=make,git,ca-certificates
[ "$user" = root ] || packages=$packages,sudo
make_debian "$root" "$packages"
git clone --quiet --no-hardlinks . "$root/newcomer/dlog"
if [ "$user" != root ]; then
    chroot "$root" useradd --home-dir /newcomer --shell /bin/bash "$user"
    chroot "$root" chown -R "$user:$user" /newcomer
    echo "$user ALL=(ALL) NOPASSWD: ALL" >"$root/etc/sudoers.d/$user"
fi

for verb in "${verbs[@]}"; do
    say "make $verb, as $user, in a bare Debian $suite"
    started=$SECONDS
    in_debian "$root" "$user" "cd /newcomer/dlog && make $verb" || die "make $verb FAILED in a bare Debian $suite"
    say "make $verb passed after $((SECONDS - started)) s"
done
say "passed: ${verbs[*]}"
