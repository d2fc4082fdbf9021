#!/usr/bin/env bash
# `make train`: runs tests/training on an instrumented binary, and merges its counts into target/pgo/dlog.profdata.
set -euo pipefail
cd "$(dirname "$0")/../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
pgo=$target/pgo
training=$target/debug/dlog-training
seconds_per_load=4
say() { printf 'train: %s\n' "$*" >&2; }

llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
# The format of the counts changes with LLVM's major version.
find_profdata() {
    local tool
    for tool in "$(rustc --print target-libdir)/../bin/llvm-profdata" "llvm-profdata-$llvm" llvm-profdata; do
        if [[ $("$tool" --version 2>/dev/null) = *"LLVM version $llvm."* ]]; then
            echo "$tool"
            return
        fi
    done
    return 1
}

if ! find_profdata >/dev/null && command -v rustup >/dev/null; then
    rustup component add llvm-tools || true
fi
if ! profdata=$(find_profdata); then
    say "this needs llvm-profdata of LLVM $llvm: \`rustup component add llvm-tools\`, or conda-forge's llvm-tools=$llvm on the PATH"
    exit 1
fi

scripts/build/dist.sh --instrumented
# No two trainings count alike, and another profile means another build.
if [ "$pgo/dlog.profdata" -nt "$pgo/dlog" ] && [ "$pgo/dlog.profdata" -nt "$training" ]; then
    say "$pgo/dlog.profdata is up to date"
    exit 0
fi

rm -rf "$pgo"/{counts,nodes,*.profdata}
trap 'rm -rf "$pgo"/{counts,nodes}' EXIT
# With %m, all processes add their counts to one file.
LLVM_PROFILE_FILE=$pgo/counts/%m.profraw DLOG_BIN=$pgo/dlog "$training" "$pgo/nodes" $seconds_per_load
# The few functions of main.rs were compiled at another level, so their counts would only cause warnings.
"$profdata" merge --no-function '^dlog\.|^_R.*_4dlog4main' --output "$pgo/counts/merged" "$pgo"/counts/*.profraw
mv "$pgo/counts/merged" "$pgo/dlog.profdata"
say "$pgo/dlog.profdata"
