# Every verb of the project. `make help` lists them.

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

# In their long form (10,000 logins, 2,000 partitions) these tests are too much for unoptimised nodes on two cores.
OPTIMISED_TESTS = security::storm slow::idle

# What ships has a RocksDB that is fully optimised; other builds take the one that .cargo/config.toml names.
WITH_FULL_ROCKSDB = full=$$(scripts/rocksdb.sh --full) && ROCKSDB_LIB_DIR=$$full ROCKSDB_STATIC=1

.DEFAULT_GOAL := help
.PHONY: help map setup build check dist package install-test demo test slow full soak lifecycle lint lint-sources docs chaos compose interop console console-load sim sim-many mutants state-store fuzz fuzz-corpus kafka bench bench-storage fresh-machine

help: ## list the verbs
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /  make \1\t/' | expand -t 24

map: ## each source file with its first sentence
	@git ls-files '*.rs' | xargs grep -m1 -H '^//! ' | sed 's|://! |: |'

setup: ## check (and on Debian or Ubuntu install) what a build needs
	@scripts/setup.sh

build: setup ## build the binary, target/debug/dlog
	$(CARGO) build --workspace --locked --features dlog-node/testing --bin dlog

dist: ## build the binary that ships, target/dist/dlog (some fifteen minutes)
	@scripts/setup.sh --tools
	$(WITH_FULL_ROCKSDB) $(CARGO) build --locked --profile dist -p dlog-server --bin dlog

package: build dist ## what is installed: a .deb and a tarball of the binary that ships, in target/package
	@scripts/setup.sh --package
	$(CARGO) build --locked -p dlog-server --example man
	@scripts/package.sh

install-test: build ## install it in a bare Debian, each way that docs/install.md names, and use it (as root)
	$(CARGO) build --locked -p dlog-server --example man
	@scripts/install-test.sh

check: setup ## after an edit, in two minutes: format, lints, the pure crates' tests, house rules, twenty simulated clusters
	@scripts/check.sh

demo: build ## a three-node cluster that loses its leader and no record; ends by itself
	@scripts/demo.sh

test: build ## all tests but the slow ones, the documents' commands, the compose file and the demo
	@scripts/test.sh

slow: build ## the cluster tests that take long: load, chaos, upgrades
	@scripts/released.sh >/dev/null
	@scripts/rust-tests.sh build
	@scripts/rust-tests.sh slow

full: build ## the acceptance tests in their long form (takes long)
	@scripts/released.sh >/dev/null
	DLOG_TEST_FULL=1 $(CARGO) test --workspace --locked -- $(addprefix --skip ,$(OPTIMISED_TESTS))
	$(CARGO) build --locked --release -p dlog-server --bin dlog
	DLOG_TEST_FULL=1 DLOG_BIN=$$(realpath "$${CARGO_TARGET_DIR:-target}/release/dlog") \
		$(CARGO) test --workspace --locked --test cluster -- $(OPTIMISED_TESTS)

soak: build ## an hour of load, a random node restarted every 20 s (DLOG_SOAK_SECONDS=3600)
	DLOG_TEST_FULL=1 DLOG_SOAK_SECONDS=$(DLOG_SOAK_SECONDS) $(CARGO) test --workspace --locked --test cluster soak -- --nocapture

lifecycle: build ## random lives of a cluster against a model, from fresh seeds, for MINUTES=30
	DLOG_LIFECYCLE_SECONDS=$$(($(MINUTES) * 60)) $(CARGO) test --workspace --locked --test cluster lifecycle::fresh_seeds -- --nocapture

chaos: build ## nodes killed, paused, cut off, with full disks and wrong clocks, in their long form (as root)
	@scripts/setup.sh --faults
	DLOG_TEST_FULL=1 $(CARGO) test --workspace --locked --test cluster -- --nocapture $(CHAOS)

lint: lint-sources ## formatting, clippy, links in comments, dependencies and licences
	@scripts/deny.sh

lint-sources: setup
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --locked -- -D warnings
	RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" \
		$(CARGO) doc --workspace --no-deps --document-private-items --locked
	@scripts/lint-python.sh

docs: build ## run the commands of README and docs as they stand
	@scripts/docs.sh

compose: build ## bring deploy/docker-compose.yml up for real (skips where there is no engine)
	@scripts/compose-test.sh

interop: build ## batches against kafka-python, the API against a client in Python
	@scripts/interop.sh

console: build ## the console in a real browser, and openapi.json against other people's tools; pictures in target/console
	@scripts/interop.sh --console

console-load: dist ## time and memory of HTTP with 10,000 partitions, 1,000 tabs and batches that unpack to 64 MiB
	DLOG_TEST_FULL=1 DLOG_BIN=$$(realpath "$${CARGO_TARGET_DIR:-target}/dist/dlog") \
		$(CARGO) test --workspace --locked --test cluster http::load -- --nocapture

sim: setup ## one simulated cluster: make sim SEED=42
	$(CARGO) run --locked -p dlog-sim -- --seed $(SEED)

sim-many: setup ## N simulated clusters, seeds SEED to SEED+N-1: make sim-many N=1000
	$(CARGO) run --locked -p dlog-sim -- --seed $(SEED) --count $(N)

mutants: setup ## the mutation gate: each way to do it wrong is found, by how many seeds and by whom (GATE=--short)
	$(CARGO) build --workspace --locked --features dlog-sim/mutants --bin dlog-sim
	$${CARGO_TARGET_DIR:-target}/debug/dlog-sim mutants $(GATE)
	$(CARGO) test --locked -p dlog-storage --features mutants --lib walk_tests::wrong -- --nocapture

state-store: setup ## the state store's tests on the RocksDB that ships
	$(WITH_FULL_ROCKSDB) CARGO_PROFILE_DEV_OPT_LEVEL=0 \
		$(CARGO) test --locked --target-dir "$${CARGO_TARGET_DIR:-target}/full-rocksdb" -p dlog-storage --features rocksdb --lib state_store

fuzz: setup ## damaged input for every decoder, for DLOG_FUZZ_SECONDS=600 from DLOG_FUZZ_SEED on
	DLOG_FUZZ_SEED=$(DLOG_FUZZ_SEED) DLOG_FUZZ_SECONDS=$(DLOG_FUZZ_SECONDS) $(CARGO) run --locked -p dlog-fuzz -- run

kafka: build ## the long tests of Kafka's protocol, with Java's clients (fetches them)
	@scripts/kafka.sh

fuzz-corpus: setup ## the fuzz tests' valid inputs anew, after a change of a format
	$(CARGO) run --locked -p dlog-fuzz -- corpus

bench: dist ## three nodes against their disk, and against other logs (PEERS="command"); writes docs/developers/benchmarks.md
	$(WITH_FULL_ROCKSDB) $(CARGO) run --locked --profile dist -p dlog-cluster-bench -- --out docs/developers/benchmarks.md $(if $(PEERS),--peers "$(PEERS)") $(BENCH)

bench-storage: setup ## storage against the raw disk (BENCH="--long --out docs/developers/benchmarks-storage.md"; BENCH=--help lists the rows)
	$(WITH_FULL_ROCKSDB) $(CARGO) run --locked --profile dist -p dlog-storage-bench -- $(BENCH)

fresh-machine: ## prove make demo and make test in a bare Debian (as root)
	@scripts/fresh-machine.sh
