#!/usr/bin/env bash
# Builds the optimised binary, target/dist/dlog.
#
#   scripts/build/dist.sh                  one build, without a profile
#   scripts/build/dist.sh --with PROFILE   one build with profile-guided optimisation (PGO)
#   scripts/build/dist.sh --instrumented   the binary that writes counts for a profile, target/pgo/dlog
set -euo pipefail
cd "$(dirname "$0")/../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
fail() {
    printf 'dist: %s\n' "$*" >&2
    exit 1
}

# compile SUBCOMMAND [ARG…]
compile() {
    local rocksdb
    rocksdb=$(scripts/build/rocksdb.sh --full)
    ROCKSDB_LIB_DIR=$rocksdb ROCKSDB_STATIC=1 "${CARGO:-cargo}" "$1" --locked --profile dist -p dlog-server --bin dlog "${@:2}"
}

# compile_with RUSTFLAG SUBCOMMAND [ARG…] sets `built` to the binary.
compile_with() {
    local host flags
    host=$(rustc --print host-tuple)
    read -ra flags <<<"${RUSTFLAGS:-}"
    flags+=("$1")
    # With --target, cargo compiles build scripts and macros without the flags, and so only once.
    CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") compile "$2" --target "$host" "${@:3}"
    built=$target/$host/dist/dlog
}

# The names of dlog's functions in a profile or a binary. Each contains a hash of the compiler and its settings.
functions() { { LC_ALL=C grep -aoE '_R[A-Za-z0-9_]*[0-9]dlog_[A-Za-z0-9_]*' "$1" || true; } | LC_ALL=C sort -u; }

# The compiler only warns about a profile that it can't read, and says nothing about one that doesn't match.
check_profile() {
    [ -f "$1" ] || fail "there is no profile '$1'. \`make train\` makes one, and each release has its own."
    cmp --quiet --bytes 8 "$1" <(printf '\xfflprofi\x81') || fail "$1 is not a merged profile of LLVM (.profdata)"
    [ -n "$(functions "$1")" ] || fail "$1 has no counts for dlog"
}

check_match() {
    local profile=$1 binary=$2 names all known unknown
    names=$(functions "$binary")
    all=$(wc -l <<<"$names")
    # Nothing marks the end of a name in a profile, so the binary's names are searched for.
    known=$({ LC_ALL=C grep -aoFf - "$profile" <<<"$names" || true; } | LC_ALL=C sort -u | wc -l)
    unknown=$((all - known))
    [ $((unknown * 10)) -lt "$all" ] ||
        fail "$profile lacks $unknown of $all functions: it was made with another version of dlog or Rust, or on another architecture"
}

case ${1:-} in
"") compile build ;;
--with)
    profile=${2:-}
    check_profile "$profile"
    # Its path is among the flags, so cargo compiles again exactly if the content differs.
    copy=$target/pgo/$(sha256sum <"$profile" | cut -c1-16).profdata
    [ -f "$copy" ] || install -D -m 0644 "$profile" "$copy"
    compile_with "-Cprofile-use=$copy" build
    check_match "$profile" "$built"
    mkdir -p "$target/dist"
    ln -f "$built" "$target/dist/dlog"
    ;;
--instrumented)
    # The crates must be compiled as they are later, or the names differ. Only the last, longest step can be cut short.
    compile_with "-Cprofile-generate=$target/pgo/counts" rustc -- -Clto=thin -Copt-level=1 -Cdebuginfo=0
    mkdir -p "$target/pgo"
    ln -f "$built" "$target/pgo/dlog"
    ;;
*) fail "unknown option $1" ;;
esac
