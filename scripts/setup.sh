#!/usr/bin/env bash
# Checks what a build needs: a Rust toolchain, a C++ compiler, and libclang (RocksDB's bindings are made at build time).
# On Debian and Ubuntu it installs what is missing, but for the toolchain; elsewhere it names it. Says nothing if all is there.
#
#   scripts/setup.sh             what a build needs, with RocksDB compiled and made known to cargo
#   scripts/setup.sh --tools     the same without RocksDB
#   scripts/setup.sh --python    what the tests in Python need instead (Python with venv and pip, and curl)
#   scripts/setup.sh --clients   kcat and psql, without which some of those tests are skipped
#   scripts/setup.sh --browser   what the console's tests need beside that (Chromium and its driver)
#   scripts/setup.sh --package   what making a .deb needs instead
#   scripts/setup.sh --faults    what the tests that break networks, disks and clocks need instead
#   scripts/setup.sh --java      what the tests with Java's clients need instead (a JDK and Maven)
#   scripts/setup.sh --debootstrap  what making a bare Debian needs instead
#   scripts/setup.sh --nspawn    what booting it needs instead
#   scripts/setup.sh --kubernetes   what tests/helm/kube.sh and its images need of Debian
#   scripts/setup.sh --ci        all that .ci/run needs beside a build, a Docker engine and nginx included
set -euo pipefail
cd "$(dirname "$0")/.."

say() { printf 'setup: %s\n' "$*" >&2; }

check_rust() {
    local wanted have
    wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    if ! command -v cargo >/dev/null || ! have=$(rustc --version 2>/dev/null); then
        say "no Rust toolchain was found. dlog needs Rust $wanted or newer: install it from https://rustup.rs,"
        say "open a new shell (or: . \"\$HOME/.cargo/env\"), and run the same command again."
        exit 1
    fi
    have=$(printf '%s' "$have" | cut -d' ' -f2)
    if [ "$(printf '%s\n%s\n' "$wanted" "${have%%-*}" | sort -V | head -n 1)" != "$wanted" ]; then
        say "Rust $have is too old, dlog needs $wanted or newer: run \`rustup update stable\` and the same command again."
        exit 1
    fi
}

has_compiler() {
    command -v "${CC:-cc}" >/dev/null && command -v "${CXX:-c++}" >/dev/null || return 1
    # A compiler without the C++ library's headers is not enough.
    printf '#include <string>\nint main() { return 0; }\n' | "${CXX:-c++}" -x c++ -fsyntax-only - 2>/dev/null
}

has_libclang() {
    local dir
    for dir in "${LIBCLANG_PATH:-}" /usr/lib/llvm-*/lib /usr/lib/llvm*/lib* /usr/lib/*-linux-gnu /usr/lib64 /usr/lib /usr/local/lib \
        /opt/homebrew/opt/llvm/lib /Library/Developer/CommandLineTools/usr/lib; do
        [ -d "$dir" ] || continue
        # Without a version behind .so it comes with the headers; the library alone (libclang.so.1) is not enough.
        if compgen -G "$dir/libclang.so" >/dev/null || compgen -G "$dir/libclang-*.so" >/dev/null \
            || compgen -G "$dir/libclang.dylib" >/dev/null; then
            return 0
        fi
    done
    return 1
}

python=$(<.python-version)
has_python() {
    # Debian has the part that makes environments in a package of its own.
    python3 -c "import sys, venv, ensurepip; sys.exit(sys.version_info < (${python/./, }))" 2>/dev/null
}

has_jdk() {
    local major
    major=$(javac -version 2>&1 | sed -n 's/^javac \([0-9]*\).*/\1/p') && [ "${major:-0}" -ge 25 ]
}

missing=()
# need COMMAND PACKAGE…: the packages are missing if the command is.
need() { command -v "$1" >/dev/null || missing+=("${@:2}"); }

# Adds the packages that are missing for a purpose.
look_for() {
    case $1 in
    build | tools)
        has_compiler || missing+=(g++)
        has_libclang || missing+=(libclang-dev)
        ;;
    python)
        has_python || missing+=(python3 python3-venv)
        need curl curl
        ;;
    clients)
        need kcat kcat
        need psql postgresql-client
        ;;
    browser) need chromedriver chromium chromium-driver ;;
    package) need dpkg-shlibdeps dpkg-dev ;;
    faults)
        need ip iproute2
        need nft nftables
        need strace strace
        [ -x /usr/sbin/xfs_io ] || need xfs_io xfsprogs
        compgen -G "/usr/lib/*/faketime/libfaketimeMT.so.1" >/dev/null || missing+=(faketime)
        ;;
    java)
        has_jdk || missing+=(openjdk-25-jdk-headless)
        need mvn maven
        ;;
    debootstrap) need debootstrap debootstrap ;;
    nspawn) need systemd-nspawn systemd-container ;;
    kubernetes)
        need containerd containerd
        need runc runc
        need nft nftables
        need ip iproute2
        need pgrep procps
        need openssl openssl
        [ -x /usr/lib/cni/ptp ] || missing+=(containernetworking-plugins)
        timeout 20 docker info >/dev/null 2>&1 || need dockerd docker.io
        docker compose version >/dev/null 2>&1 || need docker-compose docker-compose
        ;;
    ci)
        local part
        for part in python clients browser package faults java debootstrap; do look_for $part; done
        need rsync rsync
        need openssl openssl
        [ -x /usr/sbin/nginx ] || need nginx nginx-light
        need promtool prometheus
        need systemd-analyze systemd
        timeout 20 docker info >/dev/null 2>&1 || need dockerd docker.io
        docker compose version >/dev/null 2>&1 || need docker-compose docker-compose
        ;;
    esac
}

find_missing() {
    missing=()
    look_for "$purpose"
}

install_with_apt() {
    local as_root=()
    if [ "$(id -u)" -ne 0 ]; then
        if ! command -v sudo >/dev/null; then
            say "missing: ${missing[*]}. There is no sudo here; as root, run:"
            say "    apt-get update && apt-get install -y --no-install-recommends ${missing[*]}"
            return 1
        fi
        as_root=(sudo)
        # This asks for the password once, and not again for each command of a user who may not use sudo.
        sudo true || return 1
    fi
    say "$reason needs ${missing[*]}: installing with ${as_root[*]:+sudo }apt-get"
    "${as_root[@]}" apt-get update -qq >&2 || say "some source of packages is broken; trying the others"
    local package others=()
    for package in "${missing[@]}"; do
        if [ "$package" = nginx-light ]; then (install_nginx) || return 1; else others+=("$package"); fi
    done
    [ ${#others[@]} -eq 0 ] || apt_install "${others[@]}"
}

apt_install() {
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >&2
}

# The tests start their own nginx, so the package's service must take port 80 neither now nor after a reboot. A machine that has a
# policy for starting services keeps it. Call this in a subshell, for the trap.
install_nginx() {
    local policy=/usr/sbin/policy-rc.d
    if [ ! -e $policy ]; then
        # shellcheck disable=SC2064
        trap "${as_root[*]} rm -f $policy" EXIT
        printf '#!/bin/sh\nexit 101\n' | "${as_root[@]}" install -m 755 /dev/stdin $policy || return 1
    fi
    apt_install nginx-light && "${as_root[@]}" update-rc.d nginx disable >&2
}

if [[ $OSTYPE != linux* ]]; then
    say "dlog builds and runs only on Linux. Use a container or a virtual machine."
    exit 1
fi

purpose=${1:---build}
purpose=${purpose#--}
case $purpose in
build | tools)
    reason="building RocksDB"
    check_rust
    ;;
python) reason="running the tests in Python" ;;
clients) reason="running other people's clients" ;;
browser) reason="looking at the console" ;;
package) reason="making a .deb" ;;
faults) reason="breaking networks, disks and clocks" ;;
java) reason="running Java's clients" ;;
debootstrap) reason="making a bare Debian" ;;
kubernetes) reason="running a Kubernetes" ;;
nspawn) reason="booting a Debian" ;;
ci) reason="CI" ;;
*)
    say "unknown option $1"
    exit 2
    ;;
esac
find_missing
if [ ${#missing[@]} -gt 0 ]; then
    if command -v apt-get >/dev/null; then
        # What is still missing decides below whether a failure matters.
        install_with_apt || say "apt-get could not install ${missing[*]}"
        find_missing
    fi
    if [ ${#missing[@]} -gt 0 ] && [ "$purpose" = python ]; then
        say "missing: curl, or Python $python or newer with its modules venv and ensurepip. Install them, and run the same command again:"
        say "    Fedora: sudo dnf install python3           Arch: sudo pacman -S python"
        say "    openSUSE: sudo zypper install python3      Alpine: doas apk add python3"
        say "If the system's Python is older, pyenv, uv and conda-forge have this one."
        exit 1
    fi
    if [ ${#missing[@]} -gt 0 ] && [ "$purpose" = browser ]; then
        say "missing: ${missing[*]} (Debian's names). The console's tests are skipped."
        exit 0
    fi
    if [ ${#missing[@]} -gt 0 ] && [ "$purpose" = package ]; then
        say "missing: ${missing[*]} (Debian's name). Only the tarball is made."
        exit 0
    fi
    if [ ${#missing[@]} -gt 0 ] && [[ $purpose = faults || $purpose = clients ]]; then
        say "missing: ${missing[*]} (Debian's names). The tests that need them are skipped, and say so."
        exit 0
    fi
    if [ ${#missing[@]} -gt 0 ] && [ "$purpose" != build ] && [ "$purpose" != tools ]; then
        say "missing: ${missing[*]} (Debian's names). Install them, and run the same command again."
        say "If the system has no Python $python or JDK 25, conda-forge has both."
        exit 1
    fi
    if [ ${#missing[@]} -gt 0 ]; then
        say "missing: ${missing[*]/libclang-dev/libclang with its headers}. Install a C++ compiler and libclang, and run the same command again:"
        say "    Fedora: sudo dnf install gcc-c++ clang-devel      Arch: sudo pacman -S gcc clang"
        say "    openSUSE: sudo zypper install gcc-c++ clang-devel Alpine: doas apk add g++ clang-dev"
        say "If libclang stands in an unusual place, set LIBCLANG_PATH to its folder."
        exit 1
    fi
fi

# .ci/run takes over what this clone compiles.
cache=${XDG_CACHE_HOME:-${HOME:-}/.cache}
if [ "$purpose" = build ] && [ ! . -ef "$cache/dlog-ci/tree" ]; then
    mkdir -p "$cache/dlog"
    ln -sfn "$PWD" "$cache/dlog/last-clone"
fi

# RocksDB is compiled once, outside of cargo (scripts/build/rocksdb.sh). A plain `cargo`, clippy and editors must see the same variables as
# make, or cargo would compile RocksDB again for each of them: so they stand in the clone's own settings.
settings=.cargo/config.toml
mark="# Written by scripts/setup.sh; it writes it anew when this line stands first."
if [ "$purpose" = build ] && [ -z "${ROCKSDB_LIB_DIR:-}" ] && [ "$(uname -s)" = Linux ]; then
    if [ -f "$settings" ] && [ "$(head -n 1 "$settings")" != "$mark" ]; then
        say "$settings is yours and stays as it is. If it doesn't set ROCKSDB_LIB_DIR (scripts/build/rocksdb.sh prints it), cargo compiles RocksDB itself."
    else
        folder=$(scripts/build/rocksdb.sh)
        # Random numbers are seeded by the kernel alone. Measuring the CPU's jitter too would slow the start of each command with TLS.
        wanted=$(printf '%s\n' "$mark" '[env]' "ROCKSDB_LIB_DIR = \"$folder\"" 'ROCKSDB_STATIC = "1"' 'AWS_LC_SYS_NO_JITTER_ENTROPY = "1"')
        if [ "$wanted" != "$(cat "$settings" 2>/dev/null)" ]; then
            mkdir -p .cargo
            printf '%s\n' "$wanted" >"$settings"
        fi
    fi
fi
