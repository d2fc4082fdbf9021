#!/usr/bin/env bash
# `make release-check`: the checks that take long and rarely fail, which .ci/run leaves out. Run it as
# root before a release, and after a change to deploy/helm, the packages, RocksDB, a manifest, the
# simulator, or the limits on memory and connections.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/test/steps.sh

installing() {
    step "helm chart" scripts/test/helm-test.sh
    step openapi env DLOG_TEST_FULL=1 scripts/test/interop.sh --console -k schemathesis
    step packages scripts/test/install-test.sh --packages
}

# Other builds link a RocksDB that is quick to compile.
state_store() {
    local full
    full=$(scripts/build/rocksdb.sh --full) || return
    ROCKSDB_LIB_DIR=$full ROCKSDB_STATIC=1 CARGO_PROFILE_DEV_OPT_LEVEL=0 nice -n 19 cargo test --locked \
        --target-dir "${CARGO_TARGET_DIR:-target}/full-rocksdb" -p dlog-storage --features rocksdb --lib state_store
}

# The load of `make package`, in short and without a profile.
training() {
    local folder=${CARGO_TARGET_DIR:-target}/tmp/training
    rm -rf "$folder"
    cargo build --workspace --locked --features dlog-node/testing --bin dlog-training &&
        "${CARGO_TARGET_DIR:-target}/debug/dlog-training" "$folder" 0.3
}

compiling() {
    step rustdoc nice -n 19 scripts/test/lint.sh rustdoc
    step "client crates" nice -n 19 scripts/test/crates-test.sh
    step "state store" state_store
    step mutants nice -n 19 make mutants GATE=--short
}

for purpose in python clients faults package debootstrap; do scripts/setup.sh --$purpose; done
step "compile the tests" scripts/test/rust-tests.sh build
step "last release" scripts/build/released.sh
enough_space
# Before the others, which would take the cores that these tests measure.
step "cluster tests under load" scripts/test/rust-tests.sh release || true
step training training || true
side_by_side installing compiling
all_passed
only_allowed_skips
echo "release-check: passed"
