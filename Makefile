# `make help-all` lists each target that has a `##` comment, under the `##@` heading above it. `make help` lists
# those under the first heading.

ifneq ($(shell uname -s),Linux)
$(error dlog runs only on Linux. Use its container (docs/containers.md), or run make in one: docker run -it -v "$$PWD:/src" -w /src rust:1-bookworm)
endif

CARGO ?= cargo
CRATE ?=
TEST ?=
TIMES ?= 10
SEED ?= 1
SHAPE ?=
SIM ?=
FUZZ ?=
SUITE ?=
BENCH ?=
CHAOS ?= cuts half_broken clocks leader_death death_of_all graceful_stop stopped_minority put_back disk_full disk_stuck damage moves recovery::
DLOG_SOAK_SECONDS ?= 3600
N ?=
DLOG_FUZZ_SEED ?= 1
DLOG_FUZZ_SECONDS ?= 600
GATE ?=
MINUTES ?= 30
PAUSES ?=

# In their long form (10,000 logins, 2,000 partitions) these tests are too much for unoptimised nodes on two cores.
OPTIMISED_TESTS = slow::login_storm slow::idle

# Cargo chooses features by the selected packages. With the whole workspace, nothing is compiled twice.
BUILD = $(CARGO) build --workspace --locked --features dlog-node/testing
TARGET = $${CARGO_TARGET_DIR:-target}
# An empty PGO= is a mistake, and must not become a build without a profile.
HAS_PGO = $(filter-out undefined,$(origin PGO))
SHIPPED_PGO = $(if $(HAS_PGO),$(PGO),$(TARGET)/pgo/dlog.profdata)

.DEFAULT_GOAL := help
.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*/\1/p' Makefile)

##@ Main commands

demo: $(if $(DLOG_BIN),,build) ## run a three-node cluster that loses its leader but no record (DLOG_BIN=path skips the build)
	@scripts/demo.sh

test: build ## run the quick tests, also with real nodes that are killed
	@scripts/test/test.sh

test-all: build ## run make test, and then SQL, other clients, the manual and the other tests
	@scripts/test/stages.sh quick unit cluster clients sql

build: setup ## build the binary for development, target/debug/dlog
	$(BUILD) --bin dlog

sql: ## build the program behind `dlog sql`, target/debug/dlog-sql
	@scripts/setup.sh --tools
	scripts/build/sql.sh build

check: setup ## check an edit quickly; one crate with CRATE=dlog-node [TEST=word]
	@scripts/test/check.sh $(CRATE) $(if $(CRATE),$(TEST))

stress: build ## repeat cluster tests beside busy cores, with pauses of nodes (TEST=word TIMES=10)
	@scripts/test/stress.sh $(TIMES) $(TEST)

lint: ## check formatting, house rules, dependencies, licences, clippy and documentation
	@scripts/test/lint.sh

dist: notices ## build the optimised binary, target/dist/dlog (PGO=FILE uses a release's profile; see docs/install.md)
	@scripts/setup.sh --tools
	CARGO="$(CARGO)" scripts/build/dist.sh $(if $(HAS_PGO),--with "$(PGO)")

##@ Releases and measurements

sql-dist: ## build the optimised target/dist/dlog-sql (about 30 minutes)
	@scripts/setup.sh --tools
	scripts/build/sql.sh dist

notices: ## collect the licences of the libraries for images, in target/THIRD-PARTY.gz
	@scripts/setup.sh --tools
	@mkdir -p "$(TARGET)"
	scripts/build/notices.sh >"$(TARGET)/THIRD-PARTY" && gzip -9nf "$(TARGET)/THIRD-PARTY"

train: setup ## make a profile for PGO, target/pgo/dlog.profdata, with an instrumented build
	$(BUILD) --bin dlog-training
	CARGO="$(CARGO)" scripts/build/train.sh

dist-pgo: $(if $(HAS_PGO),,train) ## build target/dist/dlog as it ships, with a new profile or with PGO=FILE
	@$(MAKE) --no-print-directory dist PGO="$(SHIPPED_PGO)"

package: dist-pgo build sql-dist ## build a .deb and a tarball in target/package (PGO=FILE skips the training)
	@scripts/setup.sh --package
	$(BUILD) --example man
	@PGO="$(SHIPPED_PGO)" scripts/build/package.sh

package-test: build ## run the quick cluster tests and the crash tests on target/dist/dlog
	@scripts/test/package-test.sh

release-check: build sql ## test what CI leaves out: load, packages, Helm, crates, state store, mutants (needs root)
	$(BUILD) --example man
	@scripts/test/release-check.sh

bench: ## run a benchmark (SUITE=cluster PROFILE=dist BENCH=options; SUITE=help lists them)
	@scripts/bench.sh $(or $(SUITE),cluster) $(BENCH)

##@ Tests of one area

docs: build sql ## run the commands in the README and the manual
	@scripts/setup.sh --clients
	@scripts/test/docs.sh

sql-judge: build sql ## compare SQL's answers with a real PostgreSQL's (needs it, Java, Maven and npm)
	@scripts/test/interop.sh --judge

interop: build $(filter sql,$(SUITE)) ## test with Python clients, over Kafka's protocol and gRPC (SUITE=sql or console)
	@scripts/setup.sh --clients
	@scripts/test/interop.sh $(addprefix --,$(SUITE))

kafka: build ## run the long Kafka tests with Java clients (downloads them)
	@scripts/test/kafka.sh

integrations: build ## test with Debezium, Spark, Quix Streams, log shippers and registries (see tests/interop/README.md)
	@scripts/test/integrations.sh

deploy-test: build sql ## test the Helm chart, and deploy/docker-compose.yml if there is Docker
	@scripts/test/helm-test.sh
	@scripts/test/compose-test.sh

kubernetes: build ## run the manual's recipes on a real Kubernetes (needs root; see tests/helm/README.md)
	@scripts/test/kubernetes.sh

crates: ## package the client's crates and compile the packaged sources
	@scripts/test/crates-test.sh

install-test: build sql ## test each method of installation in a minimal Debian (needs root)
	$(BUILD) --example man
	@scripts/test/install-test.sh

fresh-machine: ## run make demo and make test in a minimal Debian (needs root)
	@scripts/test/fresh-machine.sh

##@ Long tests with real nodes

full: build sql ## run all Rust tests in their long form
	@scripts/setup.sh --clients
	@scripts/build/released.sh >/dev/null
	DLOG_TEST_FULL=1 $(CARGO) test --workspace --locked -- $(addprefix --skip ,$(OPTIMISED_TESTS) long::)
	full=$$(scripts/build/rocksdb.sh --full) && ROCKSDB_LIB_DIR=$$full \
		$(CARGO) build --locked --release -p dlog-server --bin dlog
	DLOG_TEST_FULL=1 DLOG_BIN=$$(realpath "$(TARGET)/release/dlog") \
		$(CARGO) test --workspace --locked --test cluster -- $(OPTIMISED_TESTS)

chaos: build ## inject crashes, power cuts, damage, network faults (needs root)
	@scripts/setup.sh --faults
	DLOG_TEST_FULL=1 $(CARGO) test --workspace --locked --test cluster -- --nocapture $(CHAOS)

soak: build ## restart random nodes under load (DLOG_SOAK_SECONDS=3600)
	DLOG_TEST_FULL=1 DLOG_SOAK_SECONDS=$(DLOG_SOAK_SECONDS) $(CARGO) test --workspace --locked --test cluster soak -- --nocapture

long-life: build ## live a year in ten minutes, and measure what the past costs (TEST=year, costs, memory or hour)
	@scripts/setup.sh --faults
	DLOG_SOAK_SECONDS=$(DLOG_SOAK_SECONDS) $(CARGO) test --workspace --locked --test cluster -- --nocapture \
		$(patsubst %,long_life::%::long::,$(or $(TEST),year costs memory))

growth: build ## check many groups, topics and partitions, and an overload (TEST=a word of a test's name)
	$(CARGO) test --workspace --locked --test cluster -- --nocapture growth::long::$(TEST)

lifecycle: build sql ## check random operations against a model (MINUTES=30)
	DLOG_LIFECYCLE_SECONDS=$$(($(MINUTES) * 60)) $(CARGO) test --workspace --locked --test cluster lifecycle::fresh_seeds -- --ignored --nocapture

faults: build ## check Kafka's clients under cut links, pauses and kills (MINUTES=30, or PAUSES=dlog or kafka; needs root and Go)
	@scripts/setup.sh --faults
	@scripts/test/rust-tests.sh build
	@scripts/test/faults.sh $(if $(PAUSES),--pauses $(PAUSES),$(MINUTES))

histories: build ## check that tables are linearizable under faults (MINUTES=30; needs root and Go)
	@scripts/setup.sh --faults
	DLOG_HISTORY_SECONDS=$$(($(MINUTES) * 60)) DLOG_HISTORY_FILE=$$(realpath "$(TARGET)")/history.jsonl \
		$(CARGO) test --workspace --locked --test cluster tables::slow -- --nocapture
	go run -C tests/interop/tables ./histories <"$(TARGET)/history.jsonl"

##@ Simulation and fuzzing

sim: setup ## simulate one cluster, or N with consecutive seeds (SEED=1 N=100 SHAPE=tiering SIM=--trace)
	$(BUILD) --bin dlog-sim
	$(TARGET)/debug/dlog-sim --seed $(SEED) $(addprefix --count ,$(N)) $(addprefix --shape ,$(SHAPE)) $(SIM)

mutants: setup ## check that the tests find deliberate bugs (GATE=--short is faster)
	$(BUILD) --features dlog-sim/mutants --bin dlog-sim
	$(TARGET)/debug/dlog-sim mutants $(GATE)
	$(CARGO) test --locked -p dlog-storage -p dlog-features --features dlog-storage/mutants --tests walk_tests::wrong -- --nocapture

fuzz: setup ## fuzz every decoder (DLOG_FUZZ_SECONDS=600 DLOG_FUZZ_SEED=1)
	$(BUILD) --bin dlog-fuzz
	DLOG_FUZZ_SEED=$(DLOG_FUZZ_SEED) DLOG_FUZZ_SECONDS=$(DLOG_FUZZ_SECONDS) $(TARGET)/debug/dlog-fuzz run $(FUZZ)

##@ Tools

setup: ## check the build tools, and install them on Debian or Ubuntu
	@scripts/setup.sh

warm: ## fill the caches of a new machine for .ci/run (needs root)
	@scripts/setup.sh --ci
	@scripts/test/stages.sh compile
	@bash .ci/run fetch

help: ## list the main commands
	@$(MAKE) --no-print-directory help-all | sed '/^$$/,$$d'
	@printf '\n`make help-all` lists the others.\n'

help-all: ## list all commands
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z-]+:.*## / { printf "  make %-17s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)
