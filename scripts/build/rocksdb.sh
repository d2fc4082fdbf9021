#!/usr/bin/env bash
# Compiles RocksDB into librocksdb.a, once for all clones of this user, and prints the folder that holds it.
#
#   scripts/build/rocksdb.sh           unoptimised, for development: minutes instead of a quarter of an hour
#   scripts/build/rocksdb.sh --full    fully optimised, for what ships
#
# The crate librocksdb-sys compiles 342 files, and each reads the same headers. Here a few files include all of them. Sources and
# defines are the crate's (its build.rs). Cargo takes the library by ROCKSDB_LIB_DIR and ROCKSDB_STATIC.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { printf 'rocksdb: %s\n' "$*" >&2; }

kind=quick
optimise=(-O0)
if [ "${1:-}" = --full ]; then
    kind=full
    optimise=(-O3)
fi

metadata=$(cargo metadata --locked --format-version 1)
crate=$(grep -o '"manifest_path":"[^"]*librocksdb-sys[^"]*/Cargo.toml"' <<<"$metadata" | cut -d'"' -f4 | head -n 1)
crate=${crate%/Cargo.toml}
[ -f "$crate/rocksdb_lib_sources.txt" ] || {
    say "the sources of librocksdb-sys are not where cargo says: '$crate'"
    exit 1
}

compiler=${CXX:-c++}
# What build.rs of the crate sets for Linux. Functions in sections of their own let the linker leave out what is not used.
flags=("${optimise[@]}" -std=c++20 -fPIC -ffunction-sections -fdata-sections -w -include cstdint
    -DNDEBUG=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX
    -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)
case $(uname -m) in
    aarch64) flags+=(-march=armv8-a+crc+aes+crypto) ;;
esac

# The binary must run where the C++ library is older than the compiler's. Debian 12's static library needs a newer glibc
# than RHEL 9 has, so up to its GCC 12 the shared one is used.
static_library=$("$compiler" -print-file-name=libstdc++.a)
compiler_version=$("$compiler" -dumpversion)
if [ "${compiler_version%%.*}" -le 12 ] || [ ! -f "$static_library" ]; then
    static_library=
    flags+=(-include scripts/build/older-libstdc++.h)
fi

# Cargo doesn't notice a changed archive, so whatever changes it changes the folder's name.
made_by=$("$compiler" --version | head -n 1; "$compiler" -dumpmachine; cat "$crate/build_version.cc" scripts/build/older-libstdc++.h; echo "${flags[*]}")
version=$(basename "$crate")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dlog
folder=$cache/rocksdb-${version##*+}-$kind-$(sha256sum <<<"$made_by" | cut -c1-12)
if [ -f "$folder/librocksdb.a" ]; then
    echo "$folder"
    exit 0
fi

# A part needs up to 2.2 GB. Where memory is short, parts are smaller and compiled one after another.
free_mb=$(awk '/^MemAvailable/ { print int($2 / 1024) }' /proc/meminfo)
parts=4
jobs=$(nproc)
[ "$jobs" -le $((free_mb / 2400)) ] || jobs=$((free_mb / 2400))
if [ "$jobs" -lt 1 ]; then
    jobs=1
    parts=16
fi

mkdir -p "$cache"
work=$(mktemp -d "$cache/making.XXXXXXXX")
trap 'rm -rf "$work"' EXIT
started=$SECONDS
say "compiling RocksDB, once: a few minutes"

# With cores and memory to spare, cargo meanwhile compiles the crates that need no RocksDB. With dlog-features and
# --examples they get the features of the whole workspace. The build that follows reports their errors.
if [ $kind = quick ] && [ "$jobs" -gt "$parts" ]; then
    nice cargo build --locked -p dlog-tools -p dlog-consensus -p dlog-groups -p dlog-store -p dlog-features --lib --examples >&2 &
fi

# Parts of about the same number of bytes, in the order of the crate's list.
grep -v -e '^util/build_version.cc$' -e '^$' "$crate/rocksdb_lib_sources.txt" >"$work/sources"
total=$(cd "$crate/rocksdb" && xargs cat <"$work/sources" | wc -c)
(cd "$crate/rocksdb" && xargs wc -c <"$work/sources") | awk -v parts="$parts" -v total="$total" -v work="$work" '
    $2 != "total" {
        print "#include \"" $2 "\"" > (work "/part" int(sum * parts / total) ".cc")
        sum += $1
    }'
cp "$crate/build_version.cc" "$work/version.cc"

compile() {
    local include="$1" file="$2"
    shift 2
    "$@" -I"$include/rocksdb/include" -I"$include/rocksdb" -I"$include" -c "$file" -o "${file%.cc}.o"
}
export -f compile
printf '%s\0' "$work"/*.cc | xargs -0 -P "$jobs" -I{} bash -c 'compile "$@"' -- "$crate" {} "$compiler" "${flags[@]}"
ar crs "$work/librocksdb.a" "$work"/*.o
rm "$work"/*.cc "$work"/*.o "$work/sources"
# The linker looks in this folder first, and takes the archive since no shared library is beside it.
[ -z "$static_library" ] || cp "$static_library" "$work/"
chmod 755 "$work"
# Another clone may have been quicker.
mv -T "$work" "$folder" 2>/dev/null || [ -f "$folder/librocksdb.a" ]
say "done after $((SECONDS - started)) s"
wait
echo "$folder"
