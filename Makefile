# `make help-all` lists each target that has a `##` comment, under the `##@` heading above it. `make help` lists
# those under the first heading.

CARGO ?= cargo
CRATE ?=
TEST ?=
TIMES ?= 10
SEED ?= 1
SHAPE ?=
SIM ?=
FUZZ ?=
PROFILE ?= dist
BENCH ?=
PEERS ?=
CHAOS ?= cuts half_broken clocks leader_death death_of_all graceful_stop stopped_minority put_back disk_full disk_stuck damage moves recovery::
DLOG_SOAK_SECONDS ?= 3600
N ?= 100
DLOG_FUZZ_SEED ?= 1
DLOG_FUZZ_SECONDS ?= 600
GATE ?=
MINUTES ?= 30
TIERING ?=
PERCENT ?= 100

# In their long form (10,000 logins, 2,000 partitions) these tests are too much for unoptimised nodes on two cores.
OPTIMISED_TESTS = slow::login_storm slow::idle

# Cargo chooses features by the selected packages. With the whole workspace, nothing is compiled twice.
BUILD = $(CARGO) build --workspace --locked --features dlog-node/testing
TARGET = $${CARGO_TARGET_DIR:-target}

# Release builds link a fully optimised RocksDB. Other builds use the one that .cargo/config.toml names.
WITH_FULL_ROCKSDB = full=$$(scripts/rocksdb.sh --full) && ROCKSDB_LIB_DIR=$$full ROCKSDB_STATIC=1

# Benchmarks measure what ships. With PROFILE=perf they are built much sooner after an edit.
ifeq ($(PROFILE),dist)
BUILD_OPTIMISED = $(WITH_FULL_ROCKSDB) $(CARGO) build --locked --profile dist -p dlog-bench
optimised: dist
else
BUILD_OPTIMISED = $(CARGO) build --locked --profile $(PROFILE) -p dlog-server -p dlog-bench
optimised: setup
	$(BUILD_OPTIMISED) --bin dlog
endif
WITH_OPTIMISED = DLOG_BIN=$$(realpath "$(TARGET)/$(PROFILE)/dlog")

.DEFAULT_GOAL := help
.PHONY: demo test test-all build check stress lint dist notices package bench docs interop kafka integrations console compose helm crates
.PHONY: sql sql-dist sql-test bench-sql
.PHONY: optimised release-check simulator state-store install-test fresh-machine slow full chaos soak lifecycle tiering sim sim-many mutants fuzz fuzz-corpus
.PHONY: sql-judge bench-storage bench-compaction bench-transactions bench-groups bench-mirror bench-kv bench-queues bench-schemas histories bench-features console-load setup map help help-all

##@ Main commands

demo: build ## run a three-node cluster that loses its leader but no record
	@scripts/demo.sh

test: build ## run the quick tests, also with real nodes that are killed
	@scripts/test.sh

test-all: build ## run make test, and then SQL, other clients, the manual and the other tests
	@scripts/stages.sh quick unit cluster clients sql

build: setup ## build the binary for development, target/debug/dlog
	$(BUILD) --bin dlog

sql: ## build the program behind `dlog sql`, target/debug/dlog-sql
	@scripts/setup.sh --tools
	scripts/sql.sh build

check: setup ## check an edit quickly; one crate with CRATE=dlog-node [TEST=word]
	@scripts/check.sh $(CRATE) $(if $(CRATE),$(TEST))

stress: build ## repeat cluster tests beside busy cores, with pauses of nodes (TEST=word TIMES=10)
	@scripts/stress.sh $(TIMES) $(TEST)

lint: ## check formatting, house rules, dependencies, licences, clippy and documentation
	@scripts/lint.sh

dist: notices ## build the optimised binary, target/dist/dlog (about 15 minutes)
	@scripts/setup.sh --tools
	$(WITH_FULL_ROCKSDB) $(CARGO) build --locked --profile dist -p dlog-server --bin dlog

##@ Releases and measurements

sql-dist: ## build the optimised target/dist/dlog-sql (about 30 minutes)
	@scripts/setup.sh --tools
	scripts/sql.sh dist

notices: ## collect the licences of the libraries for images, in target/THIRD-PARTY.gz
	@scripts/setup.sh --tools
	@mkdir -p "$(TARGET)"
	scripts/notices.sh >"$(TARGET)/THIRD-PARTY" && gzip -9nf "$(TARGET)/THIRD-PARTY"

package: build dist sql-dist ## build a .deb and a tarball in target/package
	@scripts/setup.sh --package
	$(BUILD) --example man
	@scripts/package.sh

release-check: build sql ## test what CI leaves out: load, old releases, packages, Helm, crates, state store, mutants (needs root)
	$(BUILD) --example man
	@scripts/release-check.sh

bench: optimised ## benchmark three nodes and update docs/developers/benchmarks.md
	$(BUILD_OPTIMISED) --bin dlog-bench
	$(TARGET)/$(PROFILE)/dlog-bench cluster $(if $(filter dist,$(PROFILE)),--out docs/developers/benchmarks.md) \
		$(if $(PEERS),--peers "$(PEERS)") $(BENCH)

##@ Tests of one area

docs: build sql ## run the commands in the README and the manual
	@scripts/setup.sh --clients
	@scripts/docs.sh

sql-judge: build sql ## compare SQL's answers with a real PostgreSQL's (needs it, Java, Maven and npm)
	@scripts/interop.sh --judge

interop: build ## test with Python clients, over Kafka's protocol and gRPC
	@scripts/setup.sh --clients
	@scripts/interop.sh

sql-test: build sql ## test SQL with DuckDB, psql, psycopg and pyarrow (DLOG_FLIGHTS: long form)
	@scripts/setup.sh --clients
	scripts/sql.sh test
	@scripts/interop.sh --sql

kafka: build ## run the long Kafka tests with Java clients (downloads them)
	@scripts/kafka.sh

integrations: build ## test with syslog-ng, Karapace and Confluent's Java (see tests/interop/README.md)
	@scripts/interop.sh long_syslog.py
	@scripts/interop.sh long_karapace.py
	@scripts/interop.sh test_schemas_java.py

console: build ## test the web console in a browser, and validate openapi.json
	@scripts/interop.sh --console

compose: build sql ## test deploy/docker-compose.yml (skipped without Docker)
	@scripts/compose-test.sh

helm: build sql ## lint the Helm chart, and run nodes from what it renders
	@scripts/helm-test.sh

crates: ## package the client's crates and compile the packaged sources
	@scripts/crates-test.sh

state-store: setup ## test the state store with the optimised RocksDB
	$(WITH_FULL_ROCKSDB) CARGO_PROFILE_DEV_OPT_LEVEL=0 \
		$(CARGO) test --locked --target-dir "$(TARGET)/full-rocksdb" -p dlog-storage --features rocksdb --lib state_store

install-test: build sql ## test each method of installation in a minimal Debian (needs root)
	$(BUILD) --example man
	@scripts/install-test.sh

fresh-machine: ## run make demo and make test in a minimal Debian (needs root)
	@scripts/fresh-machine.sh

##@ Long tests with real nodes

slow: build sql ## run the slow cluster tests: load, faults and upgrades
	@scripts/setup.sh --clients
	@scripts/released.sh --all
	@scripts/rust-tests.sh build
	@scripts/rust-tests.sh slow
	@scripts/rust-tests.sh release

full: build sql ## run all Rust tests in their long form
	@scripts/setup.sh --clients
	@scripts/released.sh --all
	DLOG_TEST_FULL=1 $(CARGO) test --workspace --locked -- $(addprefix --skip ,$(OPTIMISED_TESTS) long::)
	$(CARGO) build --locked --release -p dlog-server --bin dlog
	DLOG_TEST_FULL=1 DLOG_BIN=$$(realpath "$(TARGET)/release/dlog") \
		$(CARGO) test --workspace --locked --test cluster -- $(OPTIMISED_TESTS)

chaos: build ## inject crashes, power cuts, damage, network faults (needs root)
	@scripts/setup.sh --faults
	DLOG_TEST_FULL=1 $(CARGO) test --workspace --locked --test cluster -- --nocapture $(CHAOS)

soak: build ## restart random nodes under load (DLOG_SOAK_SECONDS=3600)
	DLOG_TEST_FULL=1 DLOG_SOAK_SECONDS=$(DLOG_SOAK_SECONDS) $(CARGO) test --workspace --locked --test cluster soak -- --nocapture

lifecycle: build sql ## check random operations against a model (MINUTES=30)
	DLOG_LIFECYCLE_SECONDS=$$(($(MINUTES) * 60)) $(CARGO) test --workspace --locked --test cluster lifecycle::fresh_seeds -- --ignored --nocapture

histories: build ## check that tables are linearizable under faults (MINUTES=30; needs root and Go)
	@scripts/setup.sh --faults
	DLOG_HISTORY_SECONDS=$$(($(MINUTES) * 60)) DLOG_HISTORY_FILE=$$(realpath "$(TARGET)")/history.jsonl \
		$(CARGO) test --workspace --locked --test cluster tables::slow -- --nocapture
	go run -C tests/interop/tables ./histories <"$(TARGET)/history.jsonl"

tiering: setup optimised ## test and measure tiered storage on SeaweedFS and Azurite (PERCENT=100)
	DLOG_TEST_FULL=1 DLOG_TIERING_PERCENT=$(PERCENT) $(WITH_OPTIMISED) \
		$(CARGO) test --workspace --locked --test cluster tier_long::$(TIERING) -- --nocapture --test-threads 1

##@ Simulation and fuzzing

sim: simulator ## simulate one cluster (SEED=1 SHAPE=tiering SIM=--trace)
	$(TARGET)/debug/dlog-sim --seed $(SEED) $(addprefix --shape ,$(SHAPE)) $(SIM)

sim-many: simulator ## simulate N clusters with consecutive seeds (N=100 SEED=1)
	$(TARGET)/debug/dlog-sim --seed $(SEED) --count $(N) $(addprefix --shape ,$(SHAPE)) $(SIM)

simulator: setup
	$(BUILD) --bin dlog-sim

mutants: setup ## check that the tests find deliberate bugs (GATE=--short is faster)
	$(BUILD) --features dlog-sim/mutants --bin dlog-sim
	$(TARGET)/debug/dlog-sim mutants $(GATE)
	$(CARGO) test --locked -p dlog-storage -p dlog-features --features dlog-storage/mutants --tests walk_tests::wrong -- --nocapture

fuzz: setup ## fuzz every decoder (DLOG_FUZZ_SECONDS=600 DLOG_FUZZ_SEED=1)
	$(BUILD) --bin dlog-fuzz
	DLOG_FUZZ_SEED=$(DLOG_FUZZ_SEED) DLOG_FUZZ_SECONDS=$(DLOG_FUZZ_SECONDS) $(TARGET)/debug/dlog-fuzz run $(FUZZ)

fuzz-corpus: setup ## regenerate the valid inputs for fuzzing after a format change
	$(BUILD) --bin dlog-fuzz
	$(TARGET)/debug/dlog-fuzz corpus

##@ Other benchmarks

bench-storage: setup ## compare the storage engine with the raw disk (see BENCH=--help)
	$(BUILD_OPTIMISED) --bin dlog-bench
	$(TARGET)/$(PROFILE)/dlog-bench storage $(BENCH)

bench-compaction: optimised ## measure a pass of compaction over 2 GB, beside Kafka's cleaner
	@scripts/setup.sh --clients
	$(WITH_OPTIMISED) scripts/interop.sh --measure compaction $(BENCH)

bench-transactions: optimised ## measure transactions of Java and librdkafka, beside three Kafka brokers
	$(WITH_OPTIMISED) scripts/interop.sh --measure transactions $(BENCH)

bench-groups: optimised ## measure shared groups beside Kafka (needs Java and Maven)
	$(WITH_OPTIMISED) scripts/interop.sh --measure groups $(BENCH)
	$(WITH_OPTIMISED) $(CARGO) test --release --workspace --locked --test cluster messages_beside -- --ignored --nocapture

bench-mirror: optimised ## measure dlog mirror beside MirrorMaker 2 (needs Java and Maven)
	$(WITH_OPTIMISED) scripts/interop.sh --measure mirror $(BENCH)

bench-kv: optimised ## measure tables beside etcd and NATS KV (needs both, and Go), and an index's rebuild
	$(WITH_OPTIMISED) scripts/interop.sh --measure tables $(BENCH)

bench-queues: optimised ## measure queues beside Kafka and NATS JetStream (needs Java, Maven, Go and nats-server)
	$(WITH_OPTIMISED) scripts/interop.sh --measure queues $(BENCH)

bench-schemas: optimised sql-dist ## measure Avro and Protobuf beside confluent-kafka (needs DLOG_FLIGHTS)
	PATH=$$(realpath "$(TARGET)/dist"):$$PATH $(WITH_OPTIMISED) scripts/interop.sh --measure schemas

bench-features: optimised ## measure filters, ids, encryption, erasure and backup (needs jq and DLOG_FLIGHTS)
	DLOG_TEST_FULL=1 $(WITH_OPTIMISED) \
		$(CARGO) test --workspace --locked --test cluster ::long:: -- --nocapture --test-threads 1

bench-sql: optimised sql-dist ## measure SQL beside DuckDB, and kill exporters on SeaweedFS (needs DLOG_FLIGHTS)
	@scripts/setup.sh --clients
	PATH=$$(realpath "$(TARGET)/dist"):$$PATH $(WITH_OPTIMISED) scripts/interop.sh --sql measure_sql.py

console-load: optimised ## measure the HTTP API with 10,000 partitions and 1,000 browser tabs
	DLOG_TEST_FULL=1 $(WITH_OPTIMISED) \
		$(CARGO) test --workspace --locked --test cluster slow::http_load -- --nocapture

##@ Tools

setup: ## check the build tools, and install them on Debian or Ubuntu
	@scripts/setup.sh

map: ## list each source file with the first line of its documentation
	@git ls-files '*.rs' | xargs grep -m1 -H '^//! ' | sed 's|://! |: |'

help: ## list the main commands
	@$(MAKE) --no-print-directory help-all | sed '/^$$/,$$d'
	@printf '\n`make help-all` lists the others.\n'

help-all: ## list all commands
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z-]+:.*## / { printf "  make %-17s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)
