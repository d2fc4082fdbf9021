#!/usr/bin/env bash
# A bare Debian to try things in, for scripts that source this file as root:
#
#   make_debian FOLDER PACKAGE,…     makes one with these packages
#   in_debian FOLDER USER COMMAND    runs a command of the shell there; what it starts ends with it
#
#   SUITE=trixie MIRROR=http://…     another Debian, another mirror
#
# This machine's Rust toolchain is lent to it, read-only, as /opt/rust. `lent` has more folders that it may use, in pairs: one of this
# machine, and where it stands there. `passed` has variables for the commands.

suite=${SUITE:-bookworm}
lent=()
passed=()

make_debian() {
    local root=$1 packages=$2 cargo_config=${CARGO_HOME:-$HOME/.cargo}/config.toml
    [ "$(id -u)" -eq 0 ] || die "needs root to make a chroot: run it with sudo"
    rustc --version >/dev/null || die "a Rust toolchain must be on the PATH (with sudo: sudo env PATH=\"\$PATH\" $0)"
    scripts/setup.sh --debootstrap

    say "making a bare Debian $suite (some minutes)"
    debootstrap --variant=minbase --include="$packages" "$suite" "$root" ${MIRROR:+"$MIRROR"} >"$root.log" 2>&1 || {
        tail -n 20 "$root.log" >&2
        die "debootstrap failed"
    }
    cp -L /etc/resolv.conf "$root/etc/resolv.conf"
    echo "127.0.0.1 localhost" >"$root/etc/hosts"
    # A network that has its own authority signs with it there too.
    [ ! -r /etc/ssl/certs/ca-certificates.crt ] || cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/ca-certificates.crt"
    mkdir -p "$root/newcomer/.cargo"
    [ ! -r "$cargo_config" ] || cp "$cargo_config" "$root/newcomer/.cargo/config.toml"
}

in_debian() {
    local root=$1 user=$2 command=$3 name
    local variables=(HOME=/newcomer PATH=/opt/rust/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 CI=true)
    # pip has authorities of its own and would not know this network's.
    variables+=(PIP_CERT=/etc/ssl/certs/ca-certificates.crt)
    for name in http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY CARGO_BUILD_JOBS PIP_INDEX_URL; do
        [ -z "${!name:-}" ] || variables+=("$name=${!name}")
    done
    # Mounts live in a namespace of their own and end with it; so do processes, should any be left.
    unshare --mount --pid --fork --kill-child bash -euc '
        root=$1 user=$2 command=$3 sysroot=$4 pairs=$5
        shift 5
        mount --make-rprivate /
        mount -t proc proc "$root/proc"
        mkdir -p "$root/dev/shm" "$root/opt/rust"
        mount -t tmpfs tmpfs "$root/dev/shm"
        mount --bind "$sysroot" "$root/opt/rust"
        mount -o remount,bind,ro "$root/opt/rust"
        for ((; pairs > 0; pairs--)); do
            mkdir -p "$root$2"
            mount --bind "$1" "$root$2"
            shift 2
        done
        exec chroot --userspec="$user" "$root" env -i "$@" bash -euc "$command" </dev/null
    ' -- "$root" "$user" "$command" "$(rustc --print sysroot)" $((${#lent[@]} / 2)) "${lent[@]}" "${variables[@]}" "${passed[@]}"
}
