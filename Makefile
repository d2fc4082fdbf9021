# `make help` lists each target that has a `##` comment, under the `##@` heading above it.

CARGO ?= cargo
SEED ?= 1
BENCH ?=
PEERS ?=
CHAOS ?= cuts clocks leader_death death_of_all graceful_stop stopped_minority put_back disk_full disk_stuck damage moves
DLOG_SOAK_SECONDS ?= 3600
N ?= 100
DLOG_FUZZ_SEED ?= 1
DLOG_FUZZ_SECONDS ?= 600
GATE ?=
MINUTES ?= 30
TIERING ?=
PERCENT ?= 100

# In their long form (10,000 logins, 2,000 partitions) these tests are too much for unoptimised nodes on two cores.
OPTIMISED_TESTS = security::storm slow::idle

# Release builds link a fully optimised RocksDB. Other builds use the one that .cargo/config.toml names.
WITH_FULL_ROCKSDB = full=$$(scripts/rocksdb.sh --full) && ROCKSDB_LIB_DIR=$$full ROCKSDB_STATIC=1

.DEFAULT_GOAL := help
.PHONY: demo test build check lint lint-sources dist package bench docs interop kafka console compose helm crates
.PHONY: state-store install-test fresh-machine slow full chaos soak lifecycle tiering sim sim-many mutants fuzz fuzz-corpus
.PHONY: bench-storage bench-compaction bench-transactions bench-features console-load setup map help

##@ Main commands

demo: build ## run a three-node cluster that loses its leader but no record
	@scripts/demo.sh

test: build ## run the tests (except the slow ones) and the manual's commands
	@scripts/test.sh

build: setup ## build the binary for development, target/debug/dlog
	$(CARGO) build --workspace --locked --features dlog-node/testing --bin dlog

check: setup ## check an edit quickly: format, lints, fast tests, simulations
	@scripts/check.sh

lint: lint-sources ## check formatting, clippy, documentation, dependencies and licences
	@scripts/deny.sh

lint-sources: setup
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --locked -- -D warnings
	RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" \
		$(CARGO) doc --workspace --no-deps --document-private-items --locked
	@scripts/lint-python.sh

dist: ## build the optimised binary, target/dist/dlog (about 15 minutes)
	@scripts/setup.sh --tools
	$(WITH_FULL_ROCKSDB) $(CARGO) build --locked --profile dist -p dlog-server --bin dlog

package: build dist ## build a .deb and a tarball in target/package
	@scripts/setup.sh --package
	$(CARGO) build --locked -p dlog-server --example man
	@scripts/package.sh

bench: dist ## benchmark three nodes and update docs/developers/benchmarks.md
	$(WITH_FULL_ROCKSDB) $(CARGO) run --locked --profile dist -p dlog-bench -- cluster \
		--out docs/developers/benchmarks.md $(if $(PEERS),--peers "$(PEERS)") $(BENCH)

##@ Tests of one area

docs: build ## run the commands in the README and the manual
	@scripts/docs.sh

interop: build ## test with Python clients, over Kafka's protocol and gRPC
	@scripts/interop.sh

kafka: build ## run the long Kafka tests with Java clients (downloads them)
	@scripts/kafka.sh

console: build ## test the web console in a browser, and validate openapi.json
	@scripts/interop.sh --console

compose: build ## test deploy/docker-compose.yml (skipped without Docker)
	@scripts/compose-test.sh

helm: build ## lint the Helm chart, and run nodes from what it renders
	@scripts/helm-test.sh

crates: ## package the client's crates and compile the packaged sources
	@scripts/crates-test.sh

state-store: setup ## test the state store with the optimised RocksDB
	$(WITH_FULL_ROCKSDB) CARGO_PROFILE_DEV_OPT_LEVEL=0 \
		$(CARGO) test --locked --target-dir "$${CARGO_TARGET_DIR:-target}/full-rocksdb" -p dlog-storage --features rocksdb --lib state_store

install-test: build ## test each method of installation in a minimal Debian (needs root)
	$(CARGO) build --locked -p dlog-server --example man
	@scripts/install-test.sh

fresh-machine: ## run make demo and make test in a minimal Debian (needs root)
	@scripts/fresh-machine.sh

##@ Long tests with real nodes

slow: build ## run the slow cluster tests: load, faults and upgrades
	@scripts/released.sh >/dev/null
	@scripts/rust-tests.sh build
	@scripts/rust-tests.sh slow

full: build ## run all Rust tests in their long form
	@scripts/released.sh >/dev/null
	DLOG_TEST_FULL=1 $(CARGO) test --workspace --locked -- $(addprefix --skip ,$(OPTIMISED_TESTS) long::)
	$(CARGO) build --locked --release -p dlog-server --bin dlog
	DLOG_TEST_FULL=1 DLOG_BIN=$$(realpath "$${CARGO_TARGET_DIR:-target}/release/dlog") \
		$(CARGO) test --workspace --locked --test cluster -- $(OPTIMISED_TESTS)

chaos: build ## inject crashes, partitions, full disks, wrong clocks (needs root)
	@scripts/setup.sh --faults
	DLOG_TEST_FULL=1 $(CARGO) test --workspace --locked --test cluster -- --nocapture $(CHAOS)

soak: build ## restart random nodes under load (DLOG_SOAK_SECONDS=3600)
	DLOG_TEST_FULL=1 DLOG_SOAK_SECONDS=$(DLOG_SOAK_SECONDS) $(CARGO) test --workspace --locked --test cluster soak -- --nocapture

lifecycle: build ## check random operations against a model (MINUTES=30)
	DLOG_LIFECYCLE_SECONDS=$$(($(MINUTES) * 60)) $(CARGO) test --workspace --locked --test cluster lifecycle::fresh_seeds -- --nocapture

tiering: setup dist ## test and measure tiered storage on SeaweedFS and Azurite (PERCENT=100)
	DLOG_TEST_FULL=1 DLOG_TIERING_PERCENT=$(PERCENT) DLOG_BIN=$$(realpath "$${CARGO_TARGET_DIR:-target}/dist/dlog") \
		$(CARGO) test --workspace --locked --test cluster tier_long::$(TIERING) -- --nocapture --test-threads 1

##@ Simulation and fuzzing

sim: setup ## simulate one cluster (SEED=1)
	$(CARGO) run --locked -p dlog-sim -- --seed $(SEED)

sim-many: setup ## simulate N clusters with consecutive seeds (N=100 SEED=1)
	$(CARGO) run --locked -p dlog-sim -- --seed $(SEED) --count $(N)

mutants: setup ## check that the tests find deliberate bugs (GATE=--short is faster)
	$(CARGO) build --workspace --locked --features dlog-sim/mutants --bin dlog-sim
	$${CARGO_TARGET_DIR:-target}/debug/dlog-sim mutants $(GATE)
	$(CARGO) test --locked -p dlog-storage --features mutants --lib walk_tests::wrong -- --nocapture

fuzz: setup ## fuzz every decoder (DLOG_FUZZ_SECONDS=600 DLOG_FUZZ_SEED=1)
	DLOG_FUZZ_SEED=$(DLOG_FUZZ_SEED) DLOG_FUZZ_SECONDS=$(DLOG_FUZZ_SECONDS) $(CARGO) run --locked -p dlog-fuzz -- run

fuzz-corpus: setup ## regenerate the valid inputs for fuzzing after a format change
	$(CARGO) run --locked -p dlog-fuzz -- corpus

##@ Other benchmarks

bench-storage: setup ## compare the storage engine with the raw disk (see BENCH=--help)
	$(WITH_FULL_ROCKSDB) $(CARGO) run --locked --profile dist -p dlog-bench -- storage $(BENCH)

bench-compaction: dist ## measure a pass of compaction over 2 GB, beside Kafka's cleaner
	DLOG_BIN=$${CARGO_TARGET_DIR:-target}/dist/dlog scripts/interop.sh --measure compaction $(BENCH)

bench-transactions: dist ## measure transactions of Java and librdkafka, beside three Kafka brokers
	DLOG_BIN=$${CARGO_TARGET_DIR:-target}/dist/dlog scripts/interop.sh --measure transactions $(BENCH)

bench-features: dist ## measure filters, unique ids and encryption (needs jq and DLOG_FLIGHTS)
	DLOG_TEST_FULL=1 DLOG_BIN=$$(realpath "$${CARGO_TARGET_DIR:-target}/dist/dlog") \
		$(CARGO) test --workspace --locked --test cluster ::long:: -- --skip backup:: --nocapture --test-threads 1

console-load: dist ## measure the HTTP API with 10,000 partitions and 1,000 browser tabs
	DLOG_TEST_FULL=1 DLOG_BIN=$$(realpath "$${CARGO_TARGET_DIR:-target}/dist/dlog") \
		$(CARGO) test --workspace --locked --test cluster http::load -- --nocapture

##@ Tools

setup: ## check the build tools, and install them on Debian or Ubuntu
	@scripts/setup.sh

map: ## list each source file with the first line of its documentation
	@git ls-files '*.rs' | xargs grep -m1 -H '^//! ' | sed 's|://! |: |'

help: ## show this list
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z-]+:.*## / { printf "  make %-17s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)
