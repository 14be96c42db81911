# Two commands do everything on a fresh Debian machine: `make demo` and `make test`.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
ENV := . scripts/env.sh
# Checks have a target folder of their own, so that they can run beside the tests.
CHECK_ENV := $(ENV); export CARGO_TARGET_DIR="$$CARGO_TARGET_DIR/checks"
# The commits whose public API and stored data every later one supports, oldest first.
RELEASED := 8f4c0ed9010bfa2b6f71fff2e5d98c43ba0a4b5b 8137379f55a51a669bf9f276d0df5495db54f4eb \
  3f22859039e05e9820d706adae1905de7b1f7282 956eeb9a564b50ab85a0c9ca427b1540723d81df
# Builds the programs with the same features as `cargo test`, so that no crate is compiled twice. Cargo enables the
# features of dev-dependencies only if a test or an example is selected.
BUILD := cargo build --workspace --locked --example add_user
NEXTEST := "$$(scripts/tool cargo-nextest)" nextest run --workspace --locked
LAB := FED_LAB_MUST_MATCH=1 cargo test --workspace --locked --test lab -- $(if $(LABS),--test-threads $(LABS))
# FED_NODE_BINARY selects the fed-node of every benchmark, lab case and fault plan.
MEASURED := "$${FED_NODE_BINARY:-$$CARGO_TARGET_DIR/release/fed-node}"
RELEASE_NODE := FED_NODE_BINARY=$(MEASURED)
DIST_NODE := FED_NODE_BINARY="$$CARGO_TARGET_DIR/$$(uname -m)-unknown-linux-gnu/release/fed-node"

# No target is a file. `help` lists those with a ## comment, under the ##@ heading above them.
.PHONY: $(shell grep -ohE '^[a-z-]+:' $(MAKEFILE_LIST) | tr -d :)
.DEFAULT_GOAL := help

prerequisites:
	@scripts/prerequisites build

chaos-prerequisites:
	@scripts/prerequisites chaos

lint-prerequisites: prerequisites
	@scripts/prerequisites lint

# Without root or Debian the lab cannot run: the tests say so themselves, loudly, and fail where CI=true.
lab-prerequisites: prerequisites
	@scripts/prerequisites lab || echo "the lab of real Asterisks will be skipped" >&2

##@ Run and test

demo: ## show calls, services and a failover on three real Asterisks (WAIT=0 exits at the end)
	@scripts/with-downloads demo bash -c '$(ENV); $(BUILD) --bin fed-node --bin demo'
	$(ENV); WAIT=$${WAIT:-1} "$$CARGO_TARGET_DIR/debug/demo"

build: prerequisites ## build fed-node, the tools and the tests
	$(ENV); cargo build --workspace --all-targets --locked

# The tiers, which tests/DESIGN.md describes. Every command selects from the whole workspace, so that the dependencies
# have the same features and nothing is built twice.
test: ## test-fast, then the main, emergency and fraud cases on real Asterisk
	@scripts/with-downloads lab $(MAKE) --no-print-directory test-programs
	@scripts/steps test-units test-docs test-lab

test-fast: test-programs ## the tests that need no Asterisk
	@scripts/steps test-units test-docs

test-units: prerequisites ## unit, property and process tests (CASE=part of a name)
	$(ENV); $(NEXTEST) $(CASE)

test-lab: lab-prerequisites ## cases on real Asterisk (CASE=part of a name, TIER=full, SEED=, LABS=how many at once)
	$(ENV); $(BUILD) --bin fed-node
	$(ENV); FED_LAB_SEED=$(SEED) $(LAB) --skip ::fast:: --skip ::simulated:: $(if $(filter full,$(TIER)),--ignored) $(CASE)

# The benchmarks' feature, `traces` and `chaos-unchecked` come last, because they replace programs that the other steps run.
test-full: ## what `test` omits: other lab cases, package, upgrades, API, faults and stress (SEED=)
	@scripts/with-downloads lab $(MAKE) --no-print-directory test-programs
	@CI=true scripts/steps upgrade-test test-stress test-package test-outside test-benchmarks traces \
	  chaos-ci 'chaos-calls SEED=1 SEQUENCES=12' 'chaos-calls SEED=1 SEQUENCES=6 FLAGS=--adopted' chaos-floating \
	  chaos-unchecked 'test-lab TIER=full SEED=$(or $(SEED),$(shell date +%Y%m%d))' \
	  --meanwhile 'sim-seeds SEED=1 SEEDS=10' semver

test-programs: prerequisites
	$(ENV); cargo test --workspace --locked --no-run --quiet

test-docs: prerequisites
	$(ENV); cargo test --workspace --locked --doc --quiet

test-stress: prerequisites
	$(ENV); $(NEXTEST) --profile stress --run-ignored only

test-benchmarks: prerequisites
	$(ENV); cargo test --workspace --features fed-tests/bench --locked --bin 'bench_*'

doc: prerequisites ## build the crates' API documentation
	$(ENV); cargo doc --workspace --no-deps --locked

book: prerequisites ## build the manual as HTML
	$(ENV); "$$(scripts/tool mdbook)" build docs --dest-dir "$$CARGO_TARGET_DIR/book"

clean: ## remove all build products; the next build takes minutes
	$(ENV); cargo clean

help: ## list the targets
	@awk -F':.*## ' '/^##@ /{printf "%s%s\n", groups++ ? "\n" : "", substr($$0, 5)} \
	  /^[a-z-]+:.*## /{printf "  %-18s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Checks

# These predate the shellcheck step.
UNCHECKED_SCRIPTS := $(addprefix scripts/,env.sh etcd lab-roots package prerequisites promtool rocksdb test-containers)

# With the features that only add code, so that nothing is compiled twice.
lint: lint-prerequisites ## linters and type checkers for Rust, shell, JavaScript and Python
	shellcheck .ci/run fed-ari/src/stanzas/standby.sh $(addprefix fed-node/tests/fixtures/,create create-stanzas services.sh) \
	  $(filter-out $(UNCHECKED_SCRIPTS),$(wildcard scripts/*))
	scripts/lint-js
	scripts/lint-python
	$(ENV); cargo fmt --all --check
	$(CHECK_ENV); cargo clippy --workspace --all-targets --features fed-node/otel,fed-tests/bench --locked -- -D warnings
	$(CHECK_ENV); RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked

deny: prerequisites ## check the dependencies: bans, licences, sources and advisories
	$(ENV); scripts/deny

semver: prerequisites ## check the libraries' public API against each release
	$(CHECK_ENV); scripts/semver $(RELEASED)

# Runs once for each released commit; REV=commit or OLD=path/to/fed-node selects another version. Calls between versions
# are cases of the lab.
upgrade-test: prerequisites ## replace each release's nodes one by one under writes (OLD=program, REV=commit, FEATURES=)
	$(ENV); failed=; for from in $(or $(abspath $(OLD)),$(REV),$(RELEASED)); do \
	  old=$(if $(OLD),$$from,$$(scripts/older $$from)); \
	  test -x "$$old" || { echo "upgrade-test: $$old is not a program" >&2; exit 2; }; \
	  echo "upgrade-test: from $$from"; \
	  FED_OLD_BINARY="$$old" cargo test --workspace --locked $(if $(FEATURES),--features $(FEATURES)) --test node -- \
	    upgrade:: --ignored --nocapture || failed="$$failed $$from"; \
	done; [ -z "$$failed" ] || { echo "upgrade-test: failed from$$failed" >&2; exit 1; }

test-outside: prerequisites ## build the examples as an outside project with fresh dependencies; run `cargo package`
	scripts/outside

# Builds fed-node and this test anew with the feature; whatever else there is has the same features with it and without.
traces: prerequisites ## test OpenTelemetry traces from an Asterisk event to every node
	$(ENV); cargo test --workspace --features fed-node/otel --locked --test node -- traces::

# A failure prints the input; the same SEED gives the same inputs.
fuzz: prerequisites ## give damaged input to every decoder (RUNS=100000, SEED=by default the date)
	$(ENV); FED_FUZZ_RUNS=$(or $(RUNS),100000) FED_FUZZ_SEED=$${SEED:-$$(date +%Y%m%d)} \
	  cargo test --workspace --locked --no-fail-fast --test fuzz -- --nocapture
	$(ENV); FED_FUZZ_RUNS=$(or $(RUNS),100000) FED_FUZZ_SEED=$${SEED:-$$(date +%Y%m%d)} \
	  cargo test --workspace --locked --lib --test logic --test harness --no-fail-fast -- fuzz:: --nocapture

##@ Faults

chaos-ci: prerequisites chaos-prerequisites ## partitions, kills and power cuts, in four minutes (PLANS=, OUT=)
	$(ENV); $(BUILD) --bin fed-node --bin chaos
	$(ENV); "$$CARGO_TARGET_DIR/debug/chaos" run --quiet $(if $(OUT),--out $(OUT)) $(or $(PLANS),chaos/plans/ci/*.toml)

# A failure does not stop the remaining parts, and a lab that cannot run is a failure (CI=true). OUT= keeps the records
# of all runs; otherwise only those of failed runs stay.
chaos: chaos-prerequisites lab-prerequisites ## every fault plan, `storm` and `sim`; over an hour (PLANS=, OUT=)
	$(ENV); $(BUILD) --bin fed-node --bin chaos
	$(ENV); failed=; "$$CARGO_TARGET_DIR/debug/chaos" run --quiet $(if $(OUT),--out $(OUT)) $(or $(PLANS),chaos/plans/*.toml) || failed=" plans"; \
	  $(if $(PLANS),,for part in storm sim; do CI=true $(MAKE) $$part || failed="$$failed $$part"; done;) \
	  [ -z "$$failed" ] || { echo "chaos: failed:$$failed" >&2; exit 1; }

# A debug assertion in openraft can hide what a release does instead. Only what depends on these crates is rebuilt.
UNCHECKED := $(foreach crate,openraft fed-raft,--config profile.dev.package.$(crate).debug-assertions=false)

chaos-unchecked: prerequisites chaos-prerequisites ## the plans with operator errors, with and without Raft's debug assertions
	$(MAKE) --no-print-directory chaos-ci PLANS='chaos/plans/17-*.toml'
	$(ENV); $(BUILD) $(UNCHECKED) --bin fed-node --bin chaos
	$(ENV); "$$CARGO_TARGET_DIR/debug/chaos" run --quiet chaos/plans/17-*.toml

chaos-calls: lab-prerequisites ## check generated calls against a model (SEED=1, SEQUENCES=20, PLANS=, OUT=, FLAGS=--help)
	$(ENV); $(BUILD) --bin fed-node --bin chaos_calls
	$(ENV); "$$CARGO_TARGET_DIR/debug/chaos_calls" $(if $(SEED),--seed $(SEED)) $(if $(SEQUENCES),--sequences $(SEQUENCES)) \
	  $(if $(OUT),--out $(OUT)) $(FLAGS) $(or $(PLANS),chaos/plans/calls/*.toml)

chaos-floating: ## chaos-calls with floating addresses and failing servers (SEED=1, SEQUENCES=3)
	@$(MAKE) --no-print-directory chaos-calls SEQUENCES=$(or $(SEQUENCES),3) FLAGS='--floating --faults 2 $(FLAGS)' \
	  PLANS='chaos/plans/calls/floating-*.toml'

storm: lab-prerequisites ## thousands of registrations at once, under faults (STORM_USERS=)
	CI=true $(MAKE) test-lab CASE=load::storm

# The simulation is a build of its own: nothing real under the nodes, and tokio's order of things decided by the seed.
SIM_ENV := $(ENV); export CARGO_TARGET_DIR="$$CARGO_TARGET_DIR/simulation" RUSTFLAGS="--cfg tokio_unstable" \
  CARGO_PROFILE_DEV_OPT_LEVEL=1 CARGO_PROFILE_DEV_DEBUG=0
SEEDS ?= 100
FIRST_SEED = $(or $(SEED),1)

sim-seeds: prerequisites ## simulate clusters under faults, one for each seed (SEED=1, SEEDS=100)
	$(SIM_ENV); cargo build -p fed-chaos --features simulation --bins --locked
	$(SIM_ENV); "$$CARGO_TARGET_DIR/debug/chaos" sim --seeds $(FIRST_SEED)..$$(( $(FIRST_SEED) + $(SEEDS) ))

sim: sim-seeds ## sim-seeds, and the simulation's own tests
	$(SIM_ENV); cargo test -p fed-chaos --features simulation --lib --locked -- simulation::
	$(SIM_ENV); cargo test -p fed-chaos --features simulation --test simulation --locked
	$(SIM_ENV) CARGO_PROFILE_DEV_OPT_LEVEL=0; cargo test -p fed-raft --no-default-features --features simulation,testing --lib --locked -- suite simulated simulation::

# The bugs that a disk must show are planted in a real fed-node too.
exam: prerequisites chaos-prerequisites ## check that the simulation and the disk faults find injected bugs
	$(ENV); cargo build --workspace --bin fed-node-planted --features fed-node/planted-bugs --locked
	$(SIM_ENV); cargo build -p fed-chaos --features planted-bugs --bins --locked
	$(SIM_ENV); cargo test -p fed-chaos --features planted-bugs --test exam --locked
	$(SIM_ENV); "$$CARGO_TARGET_DIR/debug/chaos" exam --fed-node "$$CARGO_TARGET_DIR/../debug/fed-node-planted"

##@ Benchmarks

# One build for all benchmarks, so that they measure the same fed-node.
bench-programs: prerequisites
	$(ENV); cargo build --release --workspace --features fed-tests/bench,fed-chaos/embedded --locked \
	  --bin fed-node --bin chaos --bin 'bench_*'

measurements: lab-prerequisites bench-programs dist ## run the commands of docs/reference/measurements.md and rewrite its results; takes hours
	$(ENV); $(DIST_NODE) scripts/measurements

# ROWS=writes,reads SECONDS=3 ROUNDS=1 shorten it; TLS=1 measures with certificates; OUT=file.json also writes the figures; DIR= is a folder on the disk to measure.
bench: bench-programs ## three nodes against three etcds (TLS=1 or cost, OLD=program, ROWS=, SECONDS=, ROUNDS=, OUT=, DIR=)
	@scripts/prerequisites bench
	$(ENV); "$$CARGO_TARGET_DIR/release/chaos" bench --etcd "$$(scripts/etcd)" $(if $(filter cost,$(TLS)),--cost-of-tls,$(if $(TLS),--tls)) $(if $(ROWS),--rows $(ROWS)) \
	  $(if $(SECONDS),--seconds $(SECONDS)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(OUT),--out $(OUT)) $(if $(DIR),--dir $(DIR)) \
	  $(if $(OLD),--baseline $(OLD))

bench-calls: lab-prerequisites bench-programs ## cost of a call and of a REGISTER, against plain Asterisk (ROWS=, CALLS=, SECONDS=, TLS=cost)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_calls"

bench-rate: lab-prerequisites bench-programs ## call rate, CPU, audio and overload (ROWS=, SERVERS=, SECONDS=, RATE=, SOAK=, USERS=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_rate"

bench-provisioning: lab-prerequisites bench-programs ## cost of import, restart and REGISTER with push and realtime (PUSH=, REALTIME=, PHONES=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_provisioning"

# With nothing else at work: it fails above ten seconds.
bench-import: bench-programs ## time and memory of importing 10,000 and 100,000 rows (FEATURES=: a debug build with these)
	$(ENV); $(if $(FEATURES),,$(RELEASE_NODE)) cargo test --workspace --locked $(if $(FEATURES),--features $(FEATURES)) --test node -- roster::ten_thousand --ignored --nocapture --test-threads=1

bench-routes: prerequisites ## a routing decision among 100,000 prefixes and among 100 (PREFIXES=)
	$(ENV); cargo test --release -p fed-core --locked --test logic -- trunks:: --ignored --nocapture

bench-services: lab-prerequisites bench-programs ## BLF delay, and the takeover of a queue (USERS=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_services"

bench-events: ## delay of call events between servers
	@$(MAKE) --no-print-directory bench-lab CASE=call_events::events_arrive_soon

bench-sql: lab-prerequisites bench-programs ## live queries, map-reduce, and calls during runaway queries (RECORDS=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_sql"

bench-console: lab-prerequisites bench-programs ## search and sorting in the web console (USERS=100000)
	scripts/node-modules
	$(ENV); unshare --net sh -c 'ip link set lo up && node tests/console/bench.js $(MEASURED)'

bench-survival: ## recovery from a server's death, and a rolling restart with 10,000 users
	@$(MAKE) --no-print-directory bench-lab CASE=bench::

bench-drain: lab-prerequisites bench-programs ## drain a server with 1,000 phones during calls (PHONES=, REFRESH=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_placement" drain

bench-capacity: lab-prerequisites bench-programs ## measure unit costs, and check `capacity plan` on 1, 2 and 4 servers (ROUNDS=, OUT=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_placement" capacity

bench-nodes: bench-programs ## idle work and cost per call among 5, 20 and 50 nodes (NODES=5,20; MEMBERS=4: the rest are edges)
	$(ENV); $(RELEASE_NODE) FED_BENCH_NODES=$(NODES) FED_BENCH_MEMBERS=$(MEMBERS) \
	  cargo test --workspace --locked --test node -- idle::idle_work --ignored --nocapture

bench-check: bench-programs ## speed of the history checker; fails if it misses a limit
	$(ENV); "$$CARGO_TARGET_DIR/release/chaos" bench-check

bench-lab: override LABS = 1
bench-lab: lab-prerequisites bench-programs ## lab cases with the release build, one at a time, for their timings (CASE=)
	$(ENV); $(RELEASE_NODE) CI=true $(LAB) --skip ::fast:: --skip ::simulated:: $(or $(CASE),$(error set CASE))

##@ Release

package-prerequisites: prerequisites
	@scripts/prerequisites package

dist: ## the release for glibc 2.17 and later: package, tarball, checksums (OUT=, PGO=0 skips training)
	@scripts/prerequisites package
	scripts/dist $(OUT)

DIST = $(abspath $(or $(OUT),$(shell $(ENV); echo "$$CARGO_TARGET_DIR/dist")))

test-dist: dist ## test the release on the oldest and newest Debian, under systemd and under faults (OUT=)
	$(MAKE) --no-print-directory test-package PACKAGE=$(DIST)/$$(grep -o 'fed-node_.*deb' $(DIST)/SHA256SUMS)
	FED_TARBALL=$(DIST)/$$(grep -o 'fed-node-.*gz' $(DIST)/SHA256SUMS) CI=true $(MAKE) --no-print-directory test-lab CASE=checks::setup
	$(ENV); $(DIST_NODE) CI=true scripts/steps chaos-ci 'chaos-calls SEED=1 SEQUENCES=12'

# Planted bugs do not compile in this profile, and scripts/package refuses a program that has them. The features are
# those of the whole workspace, as in the benchmarks, so nothing is built twice.
package: package-prerequisites ## build a Debian package of the release build (OUT=)
	$(ENV); cargo build --release --workspace --bin fed-node --locked
	$(ENV); scripts/package "$$CARGO_TARGET_DIR/release/fed-node" $(OUT)

# PACKAGE= tests that very package; otherwise one is made of the debug build.
test-package: lab-prerequisites package-prerequisites ## install, run, upgrade and purge the package on a fresh Debian (PACKAGE=)
	$(ENV); $(BUILD) --bin fed-node
	$(ENV); $(if $(PACKAGE),FED_PACKAGE=$(abspath $(PACKAGE))) cargo test --workspace --locked --test package -- --nocapture

test-containers: package ## test the image and compose.yml of packaging/docker with podman; needs root
	scripts/test-containers "$$($(ENV); ls -t $(if $(OUT),$(OUT),"$$CARGO_TARGET_DIR/release")/fed-node_*.deb | head -1)"
