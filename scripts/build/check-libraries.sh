#!/usr/bin/env bash
# Fails if a program needs a library, or a version of one, that a minimal RHEL 9 lacks.
#
#   scripts/build/check-libraries.sh PROGRAM…
set -euo pipefail

# RHEL 9 has glibc 2.34 and the libraries of GCC 11.
declare -A newest=([GLIBC]=2.34 [GLIBCXX]=3.4.29 [CXXABI]=1.3.13 [GCC]=11.0)

is_there() {
    case $1 in
    libc.so.6 | libm.so.6 | libstdc++.so.6 | libgcc_s.so.1 | ld-linux-* | libdl.so.2 | libpthread.so.0 | librt.so.1) return ;;
    esac
    local limit=${newest[${1%_*}]:-}
    [ -n "$limit" ] && printf '%s\n' "${1##*_}" "$limit" | sort --version-sort --check=quiet
}

failed=0
for program in "$@"; do
    needs=$(LC_ALL=C readelf --wide --dynamic --version-info "$program" |
        sed -n -e 's/.*(NEEDED).*\[\(.*\)\]/\1/p' -e 's/.* Name: \([^ ]*\) *Flags: .*/\1/p' | sort -u)
    for need in $needs; do
        if is_there "$need"; then continue; fi
        echo "${program##*/} needs $need, which RHEL 9 lacks" >&2
        failed=1
    done
done
exit $failed
