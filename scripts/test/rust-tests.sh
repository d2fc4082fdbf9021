#!/usr/bin/env bash
# Builds the tests in Rust once, and runs them in parts that don't wait for cargo or for each other.
# Each test is printed with its time.
#
#   scripts/test/rust-tests.sh build [quick]    compiles all of them, or only what the quick part needs
#   scripts/test/rust-tests.sh PART [KIND]      runs the tests of a part of tests/parts.txt, or those of other,slow together
#   scripts/test/rust-tests.sh list PART        names them
#
# A KIND is `unit` for those that only compute, `sockets` for those of the server and the client, which have timeouts,
# or `cluster` for those with real processes, which mostly wait.
set -euo pipefail
cd "$(dirname "$0")/../.."

# A line for each test program: its package's folder, a tab, and its path.
programs=$(realpath -m "${CARGO_TARGET_DIR:-target}")/test-programs
[[ " $* " != *" quick "* ]] || programs+=-quick
# More than SLOTS in tests/cluster/src/turn.rs, because some tests wait for fixed ports before they take a slot.
clusters=6

compile() {
    RUSTC_WRAPPER=${RUSTC_WRAPPER:-$PWD/scripts/build/unoptimised-tests.sh} \
        cargo test --locked --no-run --message-format json-render-diagnostics "$@" |
        sed -n 's|.*"manifest_path":"\([^"]*\)/Cargo.toml".*"profile":{[^}]*"test":true}.*"executable":"\([^"]*\)".*|\1\t\2|p'
}

# With dlog-features, these are the same builds as those of the whole workspace.
compile_quick() {
    compile --tests -p dlog-features -p dlog-tidy -p dlog-core -p dlog-replication -p dlog-groups -p dlog-consensus \
        -p dlog-client -p dlog-cluster-tests -p dlog-sim
}

# Prints a line for each test that is compiled: its part, its package's folder, its program and its name.
# It fails if a line of tests/parts.txt for the part $1 matches no test, as after a test got another name.
assign() {
    local folder program
    while IFS=$'\t' read -r folder program; do
        "$program" --list --format terse | sed -n "s|^\(.*\): test\$|${folder#"$(pwd -P)"/}\t$program\t\1|p" || {
            echo "$program can't list its tests" >&2
            exit 1
        }
    done <"$programs" | awk -v wanted="$1" '
        NR == FNR {
            if (NF && $1 !~ /^#/) { part[++rules] = $1; folder[rules] = $2; name[rules] = $3; gsub(/\*/, ".*", name[rules]) }
            next
        }
        {
            for (rule = 1; rule <= rules; rule++) if ($1 == folder[rule] && $3 ~ "^" name[rule] "$") break
            used[rule] = 1
            print (rule <= rules ? part[rule] : "other") "\t" $0
        }
        END {
            for (rule = 1; rule <= rules; rule++) if (index(wanted, part[rule]) && !used[rule]) {
                print "tests/parts.txt: no test of " folder[rule] " is " name[rule] >"/dev/stderr"
                failed = 1
            }
            exit failed
        }' tests/parts.txt FS='\t' -
}

kind_of() {
    case ${1##*/} in
    cluster-*) echo cluster ;;
    dlog_server-* | dlog_node* | dlog_net-* | dlog_kafka-* | dlog_format-* | dlog_http-* | dlog_mirror-* | dlog_backup-* | dlog_tools-* | dlog_memory-* | dlog_protocol-* | client-*) echo sockets ;;
    *) echo unit ;;
    esac
}

run() {
    local part=$1 kind=${2:-} tests folder program names options failed=0 count=0
    tests=$(assign "$part")
    while IFS=$'\t' read -r folder program; do
        [ "${kind:-$(kind_of "$program")}" = "$(kind_of "$program")" ] || continue
        mapfile -t names < <(awk -F '\t' -v part="$part" -v program="$program" 'index(part, $1) && $3 == program { print $4 }' <<<"$tests")
        [ ${#names[@]} -gt 0 ] || continue
        count=$((count + 1))
        if [[ ${program##*/} = house-* ]] && ! git ls-files --error-unmatch Cargo.toml >/dev/null 2>&1; then
            echo "*** SKIPPED the house rules: without a git clone, the project's files can't be told from others ***"
            continue
        fi
        options=(-Z unstable-options --report-time --exact)
        [ "$(kind_of "$program")" != cluster ] || options+=(--test-threads "$clusters")
        # RUSTC_BOOTSTRAP lets a stable toolchain's test program print times.
        (cd "$folder" && CARGO_MANIFEST_DIR=$folder DLOG_TEST_PART=$part RUSTC_BOOTSTRAP=1 \
            "$program" "${options[@]}" "${names[@]}" </dev/null) || failed=1
    done <"$programs"
    [ $count -gt 0 ] && [ $failed -eq 0 ]
}

case ${1:-}:${2:-} in
build:) compile --workspace | sort >"$programs" ;;
build:quick) compile_quick | sort >"$programs" ;;
quick:* | other:* | slow:* | other,slow:* | alone:* | release:*) run "$@" ;;
list:?*) assign "$2" | awk -F '\t' -v part="$2" '$1 == part { print $2, $4 }' ;;
*)
    echo "usage: $0 build [quick] | PART [KIND] | list PART" >&2
    exit 2
    ;;
esac
