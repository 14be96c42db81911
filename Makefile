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

.PHONY: help prerequisites lint-prerequisites lab-prerequisites build test test-fast test-lab lint doc traces demo bench bench-calls bench-provisioning bench-routes bench-services bench-check bench-import bench-nodes chaos chaos-ci chaos-prerequisites sim exam fuzz package package-prerequisites test-package test-containers upgrade-test semver deny book clean

help: ## list the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "%-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

prerequisites:
	@scripts/prerequisites build

chaos-prerequisites:
	@scripts/prerequisites chaos

lint-prerequisites: prerequisites
	@scripts/prerequisites lint

# Without root or Debian the lab cannot run: the tests say so themselves, loudly, and fail where CI=true.
lab-prerequisites: prerequisites
	@scripts/prerequisites lab || echo "the lab of real Asterisks will be skipped" >&2

build: prerequisites ## build fed-node and everything beside it
	$(ENV); cargo build --workspace --all-targets --locked

# The tiers, which tests/DESIGN.md describes. Every command selects from the whole workspace, so that the dependencies
# have the same features and nothing is built twice.
.PHONY: test-full test-programs test-units test-docs test-stress
test: ## `test-fast`, and on real Asterisk each feature, each kind of failure, and all emergency and fraud cases
	@scripts/with-downloads lab $(MAKE) --no-print-directory test-programs
	@scripts/steps test-units test-docs test-lab

test-fast: test-programs ## everything that needs no Asterisk
	@scripts/steps test-units test-docs

# The benchmarks' feature, `traces` and `chaos-unchecked` come last, because they replace programs that the other steps run.
test-full: ## all that `test` leaves out: the other cases in the order of SEED=, package, upgrades, API, simulation, stress
	@scripts/with-downloads lab $(MAKE) --no-print-directory test-programs
	@CI=true scripts/steps upgrade-test test-stress test-package test-outside test-benchmarks traces \
	  chaos-ci 'chaos-calls SEED=1 SEQUENCES=12' 'chaos-calls SEED=1 SEQUENCES=6 FLAGS=--adopted' chaos-floating \
	  chaos-unchecked 'test-lab TIER=full SEED=$(or $(SEED),$(shell date +%Y%m%d))' \
	  --meanwhile 'sim-seeds SEED=1 SEEDS=10' semver

test-programs: prerequisites
	$(ENV); cargo test --workspace --locked --no-run --quiet

test-units: prerequisites ## unit, property and process tests (CASE=part of a name)
	$(ENV); $(NEXTEST) $(CASE)

test-docs: prerequisites
	$(ENV); cargo test --workspace --locked --doc --quiet

test-lab: lab-prerequisites ## the gate's cases on real Asterisk (CASE=part of a name, from any tier; TIER=full; SEED=; LABS= at a time)
	$(ENV); $(BUILD) --bin fed-node
	$(ENV); FED_LAB_SEED=$(SEED) $(LAB) --skip ::fast:: --skip ::simulated:: $(if $(filter full,$(TIER)),--ignored) $(CASE)

test-stress: prerequisites
	$(ENV); $(NEXTEST) --profile stress --run-ignored only

.PHONY: test-benchmarks
test-benchmarks: prerequisites
	$(ENV); cargo test --workspace --features fed-tests/bench --locked --bin 'bench_*'

# These predate the shellcheck step.
UNCHECKED_SCRIPTS := $(addprefix scripts/,env.sh etcd lab-roots package prerequisites promtool rocksdb test-containers)

# With the features that only add code, so that nothing is compiled twice.
lint: lint-prerequisites ## the linters and type checkers for Rust, shell, JavaScript and Python
	shellcheck .ci/run fed-ari/src/stanzas/standby.sh $(addprefix fed-node/tests/fixtures/,create create-stanzas services.sh) \
	  $(filter-out $(UNCHECKED_SCRIPTS),$(wildcard scripts/*))
	scripts/lint-js
	scripts/lint-python
	$(ENV); cargo fmt --all --check
	$(CHECK_ENV); cargo clippy --workspace --all-targets --features fed-node/otel,fed-tests/bench --locked -- -D warnings
	$(CHECK_ENV); RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked

doc: prerequisites ## the crates' documentation
	$(ENV); cargo doc --workspace --no-deps --locked

# Builds fed-node and this test anew with the feature; whatever else there is has the same features with it and without.
traces: prerequisites ## OpenTelemetry (feature otel): one trace from Asterisk's event to every node that applies it
	$(ENV); cargo test --workspace --features fed-node/otel --locked --test node -- traces::

demo: ## three real Asterisks, calls, a move, a lamp, a queue, voicemail, a dead host, a menu, a takeover (WAIT=0 ends it at once)
	@scripts/with-downloads demo bash -c '$(ENV); $(BUILD) --bin fed-node --bin demo'
	$(ENV); WAIT=$${WAIT:-1} "$$CARGO_TARGET_DIR/debug/demo"

# One build for all benchmarks, so that they measure the same fed-node.
.PHONY: bench-programs bench-lab measurements
bench-programs: prerequisites
	$(ENV); cargo build --release --workspace --features fed-tests/bench,fed-chaos/embedded --locked \
	  --bin fed-node --bin chaos --bin 'bench_*'

measurements: lab-prerequisites bench-programs dist ## run the commands of docs/reference/measurements.md and rewrite its results; hours
	$(ENV); $(DIST_NODE) scripts/measurements

bench-lab: override LABS = 1
bench-lab: lab-prerequisites bench-programs ## lab cases with the release build, one at a time, for the times that they print (CASE=)
	$(ENV); $(RELEASE_NODE) CI=true $(LAB) --skip ::fast:: --skip ::simulated:: $(or $(CASE),$(error set CASE))

# ROWS=writes,reads SECONDS=3 ROUNDS=1 shorten it; TLS=1 measures with certificates; OUT=file.json also writes the figures; DIR= is a folder on the disk to measure.
bench: bench-programs ## three fed-nodes against three etcds under the same load, as a table (TLS=1, TLS=cost: beside ours without it, OLD=: beside another fed-node, ROWS=, SECONDS=, ROUNDS=, OUT=, DIR=)
	@scripts/prerequisites bench
	$(ENV); "$$CARGO_TARGET_DIR/release/chaos" bench --etcd "$$(scripts/etcd)" $(if $(filter cost,$(TLS)),--cost-of-tls,$(if $(TLS),--tls)) $(if $(ROWS),--rows $(ROWS)) \
	  $(if $(SECONDS),--seconds $(SECONDS)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(OUT),--out $(OUT)) $(if $(DIR),--dir $(DIR)) \
	  $(if $(OLD),--baseline $(OLD))

bench-calls: lab-prerequisites bench-programs ## time and CPU per call, and REGISTER rate, beside plain Asterisk (ROWS=calls,cpu,others, CALLS=, SECONDS=, TLS=cost)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_calls"

.PHONY: bench-rate
bench-rate: lab-prerequisites bench-programs ## CPU per call, call rate, calls with audio and overload, beside plain Asterisk (ROWS=, SERVERS=, SECONDS=, RATE=, SOAK=, USERS=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_rate"

bench-provisioning: lab-prerequisites bench-programs ## import, restart and REGISTER cost with push and realtime (PUSH=, REALTIME=, PHONES=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_provisioning"

.PHONY: bench-survival
bench-survival: ## from a server's death until calls and phones work again, also on a floating address; a rolling restart at 10,000 users
	@$(MAKE) --no-print-directory bench-lab CASE=bench::

.PHONY: bench-sql
bench-events: ## from a phone's action at one server to its call event at another
	@$(MAKE) --no-print-directory bench-lab CASE=call_events::events_arrive_soon

bench-sql: lab-prerequisites bench-programs ## live queries, map-reduce, and calls beside runaway queries (RECORDS=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_sql"

bench-routes: prerequisites ## a routing decision among 100,000 prefixes beside one among 100 (PREFIXES=)
	$(ENV); cargo test --release -p fed-core --locked --test logic -- trunks:: --ignored --nocapture

bench-services: lab-prerequisites bench-programs ## busy lamp latency beside a local lamp, and the takeover of a queue (USERS=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_services"

.PHONY: bench-capacity bench-drain
bench-capacity: lab-prerequisites bench-programs ## measure unit costs, and check `capacity plan` on 1, 2 and 4 Asterisks (ROUNDS=, OUT=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_placement" capacity

bench-drain: lab-prerequisites bench-programs ## drain a server with 1,000 phones under calls (PHONES=, REFRESH=)
	$(ENV); "$$CARGO_TARGET_DIR/release/bench_placement" drain

bench-nodes: bench-programs ## idle work and cost of a call per node among 5, 20 and 50 processes (NODES=5,20; MEMBERS=4: the rest are edges)
	$(ENV); $(RELEASE_NODE) FED_BENCH_NODES=$(NODES) FED_BENCH_MEMBERS=$(MEMBERS) \
	  cargo test --workspace --locked --test node -- idle::idle_work --ignored --nocapture

# With nothing else at work: it fails above ten seconds.
bench-import: bench-programs ## import time into three nodes; time and memory at 10,000 and 100,000 rows (FEATURES=: a debug build with these)
	$(ENV); $(if $(FEATURES),,$(RELEASE_NODE)) cargo test --workspace --locked $(if $(FEATURES),--features $(FEATURES)) --test node -- roster::ten_thousand --ignored --nocapture --test-threads=1

.PHONY: bench-console
bench-console: lab-prerequisites bench-programs ## search and sorting in the web console, timed in Chromium (USERS=100000)
	scripts/node-modules
	$(ENV); unshare --net sh -c 'ip link set lo up && node tests/console/bench.js $(MEASURED)'

bench-check: bench-programs ## how long the checker of histories takes, as a table; a missed bar fails
	$(ENV); "$$CARGO_TARGET_DIR/release/chaos" bench-check

# A failure does not stop the remaining parts, and a lab that cannot run is a failure (CI=true). OUT= keeps the records
# of all runs; otherwise only those of failed runs stay.
chaos: chaos-prerequisites lab-prerequisites ## every fault plan, the registration storm and `sim`; over an hour (PLANS=, OUT=)
	$(ENV); $(BUILD) --bin fed-node --bin chaos
	$(ENV); failed=; "$$CARGO_TARGET_DIR/debug/chaos" run --quiet $(if $(OUT),--out $(OUT)) $(or $(PLANS),chaos/plans/*.toml) || failed=" plans"; \
	  $(if $(PLANS),,for part in storm sim; do CI=true $(MAKE) $$part || failed="$$failed $$part"; done;) \
	  [ -z "$$failed" ] || { echo "chaos: failed:$$failed" >&2; exit 1; }

.PHONY: storm
storm: lab-prerequisites ## thousands of registrations at once, under faults (STORM_USERS=)
	CI=true $(MAKE) test-lab CASE=load::storm

chaos-ci: prerequisites chaos-prerequisites ## the core of it in four minutes: partitions, kill -9, power cuts with their control (PLANS=)
	$(ENV); $(BUILD) --bin fed-node --bin chaos
	$(ENV); "$$CARGO_TARGET_DIR/debug/chaos" run --quiet $(if $(OUT),--out $(OUT)) $(or $(PLANS),chaos/plans/ci/*.toml)

# A debug assertion in openraft can hide what a release does instead. Only what depends on these crates is rebuilt.
UNCHECKED := $(foreach crate,openraft fed-raft,--config profile.dev.package.$(crate).debug-assertions=false)

.PHONY: chaos-unchecked test-outside
chaos-unchecked: prerequisites chaos-prerequisites ## the plans with operators' mishaps, with and without Raft's debug assertions
	$(MAKE) --no-print-directory chaos-ci PLANS='chaos/plans/17-*.toml'
	$(ENV); $(BUILD) $(UNCHECKED) --bin fed-node --bin chaos
	$(ENV); "$$CARGO_TARGET_DIR/debug/chaos" run --quiet chaos/plans/17-*.toml

test-outside: prerequisites ## the examples as an outside project with fresh dependencies, and `cargo package`
	scripts/outside

.PHONY: chaos-calls
chaos-calls: lab-prerequisites ## offices on real Asterisks against a model of what users expect (SEED=1, SEQUENCES=20, PLANS=, OUT=, FLAGS=--help)
	$(ENV); $(BUILD) --bin fed-node --bin chaos_calls
	$(ENV); "$$CARGO_TARGET_DIR/debug/chaos_calls" $(if $(SEED),--seed $(SEED)) $(if $(SEQUENCES),--sequences $(SEQUENCES)) \
	  $(if $(OUT),--out $(OUT)) $(FLAGS) $(or $(PLANS),chaos/plans/calls/*.toml)

.PHONY: chaos-floating
chaos-floating: ## the same with floating addresses and failing servers (SEED=1, SEQUENCES=3)
	@$(MAKE) --no-print-directory chaos-calls SEQUENCES=$(or $(SEQUENCES),3) FLAGS='--floating --faults 2 $(FLAGS)' \
	  PLANS='chaos/plans/calls/floating-*.toml'

# The simulation is a build of its own: nothing real under the nodes, and tokio's order of things decided by the seed.
SIM_ENV := $(ENV); export CARGO_TARGET_DIR="$$CARGO_TARGET_DIR/simulation" RUSTFLAGS="--cfg tokio_unstable" \
  CARGO_PROFILE_DEV_OPT_LEVEL=1 CARGO_PROFILE_DEV_DEBUG=0
SEEDS ?= 100
FIRST_SEED = $(or $(SEED),1)

.PHONY: sim-seeds
sim-seeds: prerequisites ## SEEDS=100 clusters simulated under faults, each from its seed, starting at SEED=1
	$(SIM_ENV); cargo build -p fed-chaos --features simulation --bins --locked
	$(SIM_ENV); "$$CARGO_TARGET_DIR/debug/chaos" sim --seeds $(FIRST_SEED)..$$(( $(FIRST_SEED) + $(SEEDS) ))

sim: sim-seeds ## `sim-seeds`, and the tests of the simulation itself
	$(SIM_ENV); cargo test -p fed-chaos --features simulation --lib --locked -- simulation::
	$(SIM_ENV); cargo test -p fed-chaos --features simulation --test simulation --locked
	$(SIM_ENV) CARGO_PROFILE_DEV_OPT_LEVEL=0; cargo test -p fed-raft --no-default-features --features simulation,testing --lib --locked -- suite simulated simulation::

# The bugs that a disk must show are planted in a real fed-node too.
exam: prerequisites chaos-prerequisites ## the simulation and real disks find the bugs planted for them: a table
	$(ENV); cargo build --workspace --bin fed-node-planted --features fed-node/planted-bugs --locked
	$(SIM_ENV); cargo build -p fed-chaos --features planted-bugs --bins --locked
	$(SIM_ENV); cargo test -p fed-chaos --features planted-bugs --test exam --locked
	$(SIM_ENV); "$$CARGO_TARGET_DIR/debug/chaos" exam --fed-node "$$CARGO_TARGET_DIR/../debug/fed-node-planted"

# A failure prints the input; the same SEED gives the same inputs.
fuzz: prerequisites ## every decoder under damaged input: RUNS=100000 for each, from another SEED each day
	$(ENV); FED_FUZZ_RUNS=$(or $(RUNS),100000) FED_FUZZ_SEED=$${SEED:-$$(date +%Y%m%d)} \
	  cargo test --workspace --locked --no-fail-fast --test fuzz -- --nocapture
	$(ENV); FED_FUZZ_RUNS=$(or $(RUNS),100000) FED_FUZZ_SEED=$${SEED:-$$(date +%Y%m%d)} \
	  cargo test --workspace --locked --lib --test logic --test harness --no-fail-fast -- fuzz:: --nocapture

package-prerequisites: prerequisites
	@scripts/prerequisites package

.PHONY: dist test-dist
dist: ## the release for glibc 2.17 and later: a Debian package, a tarball and checksums (OUT=folder; PGO=0 skips the training)
	@scripts/prerequisites package
	scripts/dist $(OUT)

DIST = $(abspath $(or $(OUT),$(shell $(ENV); echo "$$CARGO_TARGET_DIR/dist")))

test-dist: dist ## the release on the oldest and the newest Debian: the package, `setup` under systemd, and faults (OUT=)
	$(MAKE) --no-print-directory test-package PACKAGE=$(DIST)/$$(grep -o 'fed-node_.*deb' $(DIST)/SHA256SUMS)
	FED_TARBALL=$(DIST)/$$(grep -o 'fed-node-.*gz' $(DIST)/SHA256SUMS) CI=true $(MAKE) --no-print-directory test-lab CASE=checks::setup
	$(ENV); $(DIST_NODE) CI=true scripts/steps chaos-ci 'chaos-calls SEED=1 SEQUENCES=12'

# Planted bugs do not compile in this profile, and scripts/package refuses a program that has them. The features are
# those of the whole workspace, as in the benchmarks, so nothing is built twice.
package: package-prerequisites ## the Debian package of the release build, into the target folder (OUT=folder)
	$(ENV); cargo build --release --workspace --bin fed-node --locked
	$(ENV); scripts/package "$$CARGO_TARGET_DIR/release/fed-node" $(OUT)

# PACKAGE= tests that very package; otherwise one is made of the debug build.
test-package: lab-prerequisites package-prerequisites ## install, run, upgrade and purge the package on a fresh Debian beside an Asterisk (PACKAGE=)
	$(ENV); $(BUILD) --bin fed-node
	$(ENV); $(if $(PACKAGE),FED_PACKAGE=$(abspath $(PACKAGE))) cargo test --workspace --locked --test package -- --nocapture

test-containers: package ## the image and compose.yml of packaging/docker run with podman: installed, elected, killed, back (root)
	scripts/test-containers "$$($(ENV); ls -t $(if $(OUT),$(OUT),"$$CARGO_TARGET_DIR/release")/fed-node_*.deb | head -1)"

# Runs once for each released commit; REV=commit or OLD=path/to/fed-node selects another version. Calls between versions
# are cases of the lab.
upgrade-test: prerequisites ## the nodes of each release replaced one by one under writes (OLD=, REV=, FEATURES=)
	$(ENV); failed=; for from in $(or $(abspath $(OLD)),$(REV),$(RELEASED)); do \
	  old=$(if $(OLD),$$from,$$(scripts/older $$from)); \
	  test -x "$$old" || { echo "upgrade-test: $$old is not a program" >&2; exit 2; }; \
	  echo "upgrade-test: from $$from"; \
	  FED_OLD_BINARY="$$old" cargo test --workspace --locked $(if $(FEATURES),--features $(FEATURES)) --test node -- \
	    upgrade:: --ignored --nocapture || failed="$$failed $$from"; \
	done; [ -z "$$failed" ] || { echo "upgrade-test: failed from$$failed" >&2; exit 1; }

semver: prerequisites ## check the public API of the library crates against the released commits
	$(CHECK_ENV); scripts/semver $(RELEASED)

deny: prerequisites ## check dependencies against deny.toml: bans, licences, sources, advisories
	$(ENV); scripts/deny

book: prerequisites ## the book of docs/, as HTML; part of .ci/run
	$(ENV); "$$(scripts/tool mdbook)" build docs --dest-dir "$$CARGO_TARGET_DIR/book"

clean: ## remove build products (what they depend on takes minutes to come back)
	$(ENV); cargo clean
