# Entry points for development and CI. Run `make` to list them.

CARGO ?= cargo
TARGET := $(or $(CARGO_TARGET_DIR),target)
# Extra arguments for the demo and the benchmarks, for example `make demo ARGS="--members 10"`.
ARGS ?=
# Runs only the tests whose names contain this text, for example `make test-long FILTER=certificates`.
FILTER :=
# Test targets that `cargo test` skips and that need third-party software.
THIRD_PARTY_TESTS := --test addons --test alert_replicas --test flux --test argo_cd --test argo_rollouts --test collector --test inventories --test monitoring_stacks --test unanswered_requests --test victoria_metrics
# The binaries that generate files, or whose --help is documented. They are built with --workspace, so that features
# are unified as in the tests and no dependency is compiled twice.
GENERATORS := --bin crdgen --bin api-reference --bin kubectl-clusterrollout --bin global-controller --bin cluster-agent

# Without these package managers, the demo compiles Kubernetes or Prometheus.
CONDA = $(shell command -v micromamba || command -v mamba || command -v conda)
WITHOUT_PACKAGES = $(if $(CONDA),, Without micromamba or conda, add 8 minutes.)$(if $(shell command -v apt-get),, Without apt-get, add 6 minutes.)

# Makes rustc's allocator request transparent huge pages, which many Linux kernels provide only on request.
ifneq ($(wildcard /sys/kernel/mm/transparent_hugepage),)
export MALLOC_CONF ?= thp:always,metadata_thp:always
endif

.DEFAULT_GOAL := help
.PHONY: help plugin replay-demo demo test test-e2e test-long test-real test-others test-release verify fix docs screenshots recording release publish bases fixture fuzz deny \
	bench bench-store bench-journal bench-decide bench-gates bench-rounds bench-scale bench-agent bench-replay

help: ## List the targets
	@awk -F ': .*## ' '/^[a-z-]+: .*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

plugin: ## Build only the kubectl plugin, which needs Rust and a C compiler
	$(CARGO) build --release --locked --package kubectl-clusterrollout --bin kubectl-clusterrollout
	@echo 'The plugin is $(abspath $(TARGET))/release/kubectl-clusterrollout. To put it on the PATH, run:'
	@echo
	@echo '  export PATH="$(abspath $(TARGET))/release:$$PATH"'

replay-demo: ## Replay a generated history of releases from a local Prometheus, without any cluster (ONCE=1 exits afterward)
	$(CARGO) build --workspace --bin replay-demo --bin kubectl-clusterrollout --locked
	@$(if $(ONCE),ONCE='$(ONCE)') '$(TARGET)/debug/replay-demo' --plugin '$(TARGET)/debug/kubectl-clusterrollout' --html '$(TARGET)/replay.html'

# One build keeps all cores busy until its end. The demo then builds the plugin while it fetches the cluster tools.
demo: ## Run a live rollout across real local clusters (ONCE=1 exits afterward)
	@scripts/prerequisites
	@test -x $(TARGET)/debug/demo || echo "First start: on two cores, the first rollout begins in 6 to 10 minutes.$(WITHOUT_PACKAGES)"
	$(CARGO) build --workspace --bin demo $(if $(PROGRAMS),,--bin global-controller --bin cluster-agent) --locked
	$(if $(ONCE),ONCE='$(ONCE)') $(TARGET)/debug/demo $(ARGS)

test: ## Run the unit and semantics tests, and about a dozen journeys on real API servers (10 minutes once built)
	@scripts/test $(FILTER)

test-e2e: ## Run the other tests of CI: the store's fault tests, a browser, and features on real API servers (20 to 30 minutes)
	@scripts/test-e2e $(FILTER)

test-long: ## Run the slow tests: large fleets, CA rotation, model checks, random scenarios and fuzzing (SEED=random explores)
	scripts/test-long $(FILTER)

test-real: ## Install a release on a real kubelet, in a QEMU guest or in DISPOSABLE_CONTEXT, and roll out real containers
	scripts/test-real $(FILTER)

test-others: ## Run the slow tests against third-party software: Prometheus, VictoriaMetrics, Alertmanager, Flux, Argo CD, add-ons and Kubernetes 1.30
	THIRD_PARTY_TESTS='$(THIRD_PARTY_TESTS)' scripts/test-others $(FILTER)

test-release: release ## Publish a release on loopback, install it as the installation guide describes, and run a rollout
	IMAGES='$(CURDIR)/target/artifacts' $(CARGO) test --workspace --locked --test from_release -- --nocapture

# --all-targets omits targets with `test = false`, so a second clippy run names them.
verify: ## Check formatting, lints, licenses, generated files, crate and module dependencies, and rule coverage
	$(CARGO) fmt --all --check
	scripts/lint
	scripts/dashboard
	$(CARGO) clippy --workspace --all-targets --locked -- --deny warnings
	$(CARGO) clippy --workspace --test clusters --test model --test properties --test real_node --test from_release \
		$(THIRD_PARTY_TESTS) --locked -- --deny warnings
	$(CARGO) build --quiet --locked --workspace $(GENERATORS) --bin xtask
	$(TARGET)/debug/crdgen --check deploy/crds
	scripts/reference --check
	scripts/purity
	scripts/pins
	scripts/rules
	$(TARGET)/debug/xtask modules

fix: ## Format the code, and regenerate deploy/crds, the metrics snapshots and the generated pages
	$(CARGO) fmt --all
	scripts/dashboard --fix
	$(CARGO) build --quiet --locked --workspace $(GENERATORS)
	$(TARGET)/debug/crdgen deploy/crds
	INSTA_UPDATE=always $(CARGO) test --quiet --locked --workspace --lib metrics_match_the_reference_snapshot
	scripts/reference

docs: ## Build the documentation site in target/book, and check links and anchors
	scripts/docs

screenshots: ## Regenerate the screenshots in docs/images (all pages, themes and screen sizes go to target/screenshots)
	@mkdir -p target/screenshots
	SCREENSHOTS='$(CURDIR)/target/screenshots' $(CARGO) test --workspace --locked --test clusters -- --include-ignored \
		dashboard:: history:: pipeline::rule_79_each tutorials::
	cp $(patsubst %,target/screenshots/%.png,approval dashboard rollout run versions) docs/images
	cp target/screenshots/pipeline-light-wide.png docs/images/pipeline.png

recording: ## Regenerate the README's recording of a rollback from the demo
	$(MAKE) demo ONCE=1 ARGS="--record docs/images/rollback.svg"

release: ## Build the image archives, the plugin and the SBOM in target/artifacts (ARCHITECTURES="amd64 arm64"; default: this machine's)
	@rm -rf target/artifacts
	$(CARGO) build --quiet --locked --workspace --bin release
	$(TARGET)/debug/release build target/artifacts $(ARCHITECTURES)

publish: ## Build a release, push its images and charts to REGISTRY=HOST/PATH, and write its downloads to target/dist
	scripts/publish

bases: ## Regenerate the Kustomize bases deploy/hub and deploy/member, and the generated files in the charts
	$(CARGO) build --locked --workspace --bin bases
	$(TARGET)/debug/bases

fixture: ## Record what the binaries of COMMIT store, as the fixture of the new stored format FORMAT (10 minutes once built)
	$(CARGO) build --locked --workspace --bin fixture --bin playground
	$(TARGET)/debug/fixture $(FORMAT) $(COMMIT)

fuzz: ## Fuzz the parsers of untrusted input and CEL evaluation (SECONDS per target, default 60)
	scripts/fuzz $(or $(SECONDS),60)s $(ARGS)

deny: ## Check the advisories, licenses, bans and sources of dependencies (downloads the advisory database)
	cargo_deny="$$(scripts/tool cargo-deny)" && "$$cargo_deny" --locked check

bench: ## Run bench-decide, bench-gates and bench-store (20 minutes)
	$(MAKE) bench-decide bench-gates bench-store

# TMPDIR is under target because /tmp may be a tmpfs, where fsync costs nothing.
bench-store: ## Compare the store with etcd and update docs/development/benchmarks/store.json (15 minutes; QUICK=1: 5)
	$(CARGO) build --release --workspace --bins --locked
	@mkdir -p target/bench
	etcd="$$($(TARGET)/release/assets --all | sed -n 's/^Etcd: //p')" && \
	$(CARGO) build --release --locked --workspace --example bench_store && \
	TMPDIR='$(CURDIR)/target/bench' ETCD="$$etcd" $(if $(QUICK),QUICK='$(QUICK)') \
		'$(TARGET)/release/examples/bench_store' $(ARGS)

bench-journal: ## Measure memory, disk usage and read latency for a year of history (2 minutes)
	$(CARGO) build --release --workspace --locked --example bench_journal
	@mkdir -p target/bench
	TMPDIR='$(CURDIR)/target/bench' '$(TARGET)/release/examples/bench_journal'

bench-decide: ## Measure decision time with 100, 1,000 and 10,000 members (1 minute)
	$(CARGO) build --release --workspace --locked --example bench_decide
	'$(TARGET)/release/examples/bench_decide'

bench-gates: ## Measure gates on synthetic traffic and update docs/development/benchmarks (15 minutes; TRACES=DIR: on recordings)
	$(CARGO) build --release --workspace --locked --example bench_gates
	'$(TARGET)/release/examples/bench_gates'

bench-rounds: ## Compare batched and per-member queries on a real Prometheus
	$(CARGO) build --release --workspace --bins --locked
	$(CARGO) build --release --workspace --locked --example bench_rounds
	'$(TARGET)/release/examples/bench_rounds'

# With RUST_BACKTRACE set, every failed request of a fake would capture a backtrace under a global lock.
bench-scale: ## Measure the controller with MEMBERS=500 fake members and ROLLOUTS=100 (ARGS=--help lists the options)
	$(CARGO) build --release --workspace --locked --example bench_scale
	RUST_LIB_BACKTRACE=0 '$(TARGET)/release/examples/bench_scale' $(if $(MEMBERS),--members $(MEMBERS)) $(if $(ROLLOUTS),--rollouts $(ROLLOUTS)) $(ARGS)

bench-agent: ## Compare the memory and CPU usage of an idle agent with Open Cluster Management's (15 minutes)
	$(CARGO) build --release --workspace --bins --locked
	$(CARGO) build --release --workspace --locked --example bench_agent
	'$(TARGET)/release/examples/bench_agent'

# Only the plugin is measured, so the benchmark itself is not optimized. Its histories stay in target/bench for later runs.
bench-replay: $(if $(PLUGIN),,plugin) ## Measure the replay of 1,000 releases (ARGS=--victoria-metrics: on that server; PLUGIN=FILE: of that binary)
	$(CARGO) build --workspace --locked --example bench_replay
	'$(TARGET)/debug/examples/bench_replay' --plugin '$(or $(PLUGIN),$(TARGET)/release/kubectl-clusterrollout)' --dir '$(CURDIR)/target/bench' $(ARGS)
