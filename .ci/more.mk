# The make targets that are not needed every day. The Makefile includes this file, and defines its variables.

##@ Parts of the tests (docs/development/test-suite.md)

quick: WORKERS = $(FAST_WORKERS)
quick: $(VENV)/.fast-tests ## Run only the fast unit tests
	@$(PYTEST) $(FAST_TIER) $(or $(T),tests/unit) $(ARGS)

test-slow: $(VENV)/.test ## Run the slow tier, which .ci/run adds to `make test` (Java 17, Maven)
	@$(PYTEST) --tier=slow $(T) $(ARGS)

test-long: $(VENV)/.test ## Run the long tier, which .ci/full adds (Java 17, Maven)
	@$(PYTEST) --tier=long $(T) $(ARGS)

# The frameworks in docs/testing/testing.md and docs/testing/asyncio.md pin their own dependencies, so they get a separate environment.
examples: build/examples/.installed ## Test the manual's examples that need frameworks
	build/examples/bin/python -m pytest -q -p no:asyncio tests/manual/test_testing_pages.py tests/repository/test_public_types.py -k 'not mypy' $(ARGS)

build/examples/.installed: pyproject.toml
	@$(PYTHON) -m venv build/examples
	@PYKBROKER_PLAIN=1 build/examples/bin/pip install --quiet --disable-pip-version-check --no-compile -e '.[examples]' pytest pytest-timeout
	@touch $@

# These plugins would change every other test, so they get a separate environment, and are loaded only by name.
test-plugins: build/plugins/.installed ## Test the fixtures with other pytest plugins and mocking libraries
	PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 build/plugins/bin/python -m pytest -q -p xdist -p timeout -p pykbroker -n 2 tests/processes/testing/test_other_plugins.py $(ARGS)

build/plugins/.installed: pyproject.toml
	@$(PYTHON) -m venv build/plugins
	@PYKBROKER_PLAIN=1 build/plugins/bin/pip install --quiet --disable-pip-version-check --no-compile -e '.[plugins]'
	@touch $@

##@ Other builds and platforms (docs/development/more-tests.md)

compiled: $(VENV)/.run ## Build the C extension, or say why that is impossible
	@$(BIN)/pykbroker compile

RECORD_TESTS = $(PYTEST) tests/unit/wire/records tests/unit/log tests/exhaustive/log tests/exhaustive/wire/records \
	tests/processes/wire/test_extension_import.py tests/processes/cli/test_lazy_imports.py $(ARGS)
test-compiled: fuzz-extension ## Test records and logs with the C extension
	@$(RECORD_TESTS)

# Compare the C extension with plain Python under AddressSanitizer (Linux, GCC), and fuzz every batch reader.
fuzz-extension: $(VENV)/.test compiled ## Fuzz the C extension under AddressSanitizer (Linux, GCC)
	@$(BIN)/python -m tests.programs.fuzzing.extension --sanitize
	@$(BIN)/python -m tests.programs.fuzzing.protocol --target records --frames 30000

# Plain Python is what users without a C compiler get.
test-plain: $(VENV)/.test ## Test records and logs as plain Python
	@PYKBROKER_PLAIN=1 $(RECORD_TESTS)

# This version has wheels up to Python 3.11.
test-oldest-client: $(VENV)/.test ## Test the commands with the oldest supported confluent-kafka
	@$(BIN)/pip install --quiet --disable-pip-version-check --upgrade --only-binary :all: --no-deps --target build/oldest-client confluent-kafka==2.1.0
	@PYTHONPATH=build/oldest-client $(BIN)/python -m pytest -q tests/embedded/cli/test_records.py tests/embedded/cli/test_produce_command.py \
	  tests/embedded/cli/test_consume_command.py tests/embedded/cli/test_perf_tests.py $(ARGS)

test-old-clients: $(VENV)/.test ## Test the broker with old releases of the Python clients (Python 3.10 or micromamba)
	@$(BIN)/python -m pytest -q tests/processes/broker/old_clients.py $(ARGS)

test-macos: T = tests/embedded/test_macos_rules.py tests/embedded/test_cluster_api.py tests/embedded/test_kafka_cluster.py \
	tests/processes/testing tests/unit/testing/test_broker.py tests/unit/testing/fault_injection/test_broker_faults.py
test-macos: $(VENV)/.test ## Test the fixtures on Linux, with an emulation of macOS's rules
	@PYTHONPATH="$(CURDIR)/tests/programs/macos" $(BIN)/python -m pytest -q $(T) $(ARGS)

# The fixtures, the log, the state machines and crash recovery. Many other tests assume POSIX.
test-windows: T = @tests/programs/windows_tests.txt
test-windows: $(VENV)/.test check-windows ## Test the Windows build of Python in Wine
	@tests/programs/wine.sh -m pytest -q -n 2 -p no:cacheprovider $(T) $(ARGS)

check-windows: $(VENV)/.test ## Find calls that Windows lacks
	@mkdir -p .mypy_cache/types && ln -sfn ../../compat-tests .mypy_cache/types/pykbroker_conformance
	@$(BIN)/mypy --platform win32 --cache-dir .mypy_cache/windows -p pykbroker -p wire -p zk

##@ Conformance and comparisons with Apache Kafka

# CLIENTS=all adds the client libraries of other languages whose toolchains are installed.
CLIENTS ?= python
COMPAT = $(BIN)/python -m pytest compat-tests -n $(WORKERS) --dist worksteal
compat: $(VENV)/.test ## Run the conformance suite against pykbroker, or against BOOTSTRAP=HOST:PORT
	@$(COMPAT) --clients $(CLIENTS) $(if $(BOOTSTRAP),--bootstrap $(BOOTSTRAP)) $(ARGS)

# For example: make compat-reference VERSION=3.9.2 NODES=1
VERSION ?= 4.4.0
NODES ?= 1
compat-reference: CLIENTS = all
compat-reference: $(VENV)/.test ## Run the conformance suite against Apache Kafka (Java 17, Maven)
	@$(COMPAT) --clients $(CLIENTS) --reference $(VERSION) --nodes $(NODES) $(ARGS)

compat-construct: $(VENV)/.test ## Run the conformance suite against pykbroker with pykbroker.codec=construct
	@$(COMPAT) -q --construct $(ARGS)

# A case that forgets to wait for a change fails here every time. The workers mostly wait for the delayed changes.
compat-races: WORKERS = 10
compat-races: T = compat-tests/cases
compat-races: $(VENV)/.test ## Run the conformance cases, or those in T=PATH, against pykbroker with --races
	@$(PYTEST) $(T) --races $(ARGS)

# For example: make compat-installed ARGS="cluster kafka-4.4.0 --times 2"
compat-installed: $(VENV)/.test ## Run the wheel's `pykbroker conformance HOST:PORT` against brokers with stock settings
	@ls dist/*.whl >/dev/null 2>&1 || $(MAKE) dist
	rm -rf build/conformance
	$(PYTHON) -m venv build/conformance
	build/conformance/bin/pip install --quiet --disable-pip-version-check "$$(ls dist/*.whl)[conformance]"
	@$(BIN)/python -m tests.programs.conformance.as_documented --pykbroker build/conformance/bin/pykbroker $(ARGS)

# For the whole suite: make compat ARGS="--nodes 3"
CASES := compat-tests/cases/behaviour
compat-cluster: $(VENV)/.test ## Run the cases that depend on the number of brokers against three
	@$(BIN)/python -m pytest -q --nodes 3 $(CASES)/admin/test_partitions.py $(CASES)/metadata/test_metadata.py \
	  $(CASES)/metadata/test_describe_cluster.py $(CASES)/groups/test_find_coordinator.py $(CASES)/groups/test_list_groups.py \
	  $(CASES)/transactions/test_coordinator.py $(CASES)/transactions/test_describe_producers.py \
	  $(CASES)/security/test_listener_settings.py::test_large_request_before_authentication \
	  $(CASES)/cluster compat-tests/clients/test_leader_failover.py --clients confluent-kafka $(ARGS)

# ARGS="--reference 3.9.2" tests Apache Kafka.
LEADER_KILLS ?= 10
leader-failover: CLIENTS = confluent-kafka,kafka-python,aiokafka,java,franz-go,kafkajs
leader-failover: $(VENV)/.test ## Kill partition leaders while six client libraries use them
	@$(BIN)/python -m pytest -q compat-tests/clients/test_leader_failover.py --nodes 3 --clients $(CLIENTS) --leader-kills $(LEADER_KILLS) $(ARGS)

# A client whose tools are not installed is skipped.
docker-clients: $(VENV)/.test ## Test `run --docker` with the clients that `make test-all` leaves out
	@$(BIN)/python -m pytest -q -o faulthandler_timeout=0 tests/processes/docker/other_clients.py $(ARGS)

# ARGS="--reference 3.9.2" selects the Kafka version.
differential: $(VENV)/.test ## Compare responses and script output with Apache Kafka's (Java 17, Maven)
	@$(BIN)/python -m tests.programs.differential.run --corpus $(ARGS)
	@$(BIN)/python -m tests.programs.differential.run --generated 1200 --seed 7 $(ARGS)
	@$(BIN)/python -m tests.programs.differential.command_lines
	@$(BIN)/python -m tests.programs.differential.histories --count 200
	@$(BIN)/python -m tests.programs.differential.histories --count 200 --streams
	@$(BIN)/python -m tests.programs.differential.histories --count 100 --share
	@$(BIN)/python -m tests.programs.differential.histories --count 100 --classic
	@$(BIN)/python -m tests.programs.differential.histories --count 100 --mixed

# For example: make kafka-tests ARGS="--jobs 3 --resume"
kafka-tests: $(VENV)/.test ## Run Apache Kafka's own integration tests (Linux, Java 17, Maven)
	@$(BIN)/python -m tests.programs.kafka_tests $(ARGS)

##@ Simulations, fuzzing and faults

# For example: make fuzz ARGS="--seconds 600"
fuzz: $(VENV)/.test ## Fuzz the protocol parsers
	@$(BIN)/python -m tests.programs.fuzzing.protocol $(ARGS)

SEEDS ?= 1-1000
simulation: $(VENV)/.test ## Simulate a cluster under random faults, for SEEDS=FIRST-LAST
	@$(BIN)/python -m tests.programs.simulation --seeds $(SEEDS) $(ARGS)

operator-histories: $(VENV)/.test ## Simulate an operator who follows the manual between faults
	@$(BIN)/python -m tests.programs.simulation.operators --seeds $(SEEDS) $(ARGS)

coverage: $(VENV)/.test ## Report the coverage by the tests and by the simulations
	@$(BIN)/python -m tests.programs.mutation.coverage_report $(T) $(ARGS)

# For example: make mutation ARGS="--seed 2 --resume"
mutation: $(VENV)/.mutation ## Report how many random mutants the tests detect
	@$(BIN)/python -m tests.programs.mutation $(ARGS)

# Long tests print their progress, and run without the timer that reports a hang.
LONG = $(BIN)/python -m pytest -q -s -o faulthandler_timeout=0

# Test exactly-once semantics: stock clients copy MESSAGES records in transactions while brokers and clients are killed with
# SIGKILL. It runs with one broker and with three; ARGS="-k Three" selects the latter.
MESSAGES ?= 100000
eos: $(VENV)/.test ## Test exactly-once copying while brokers and clients are killed
	@EOS_MESSAGES=$(MESSAGES) $(LONG) tests/processes/broker/test_exactly_once.py $(ARGS)

# Inject twelve kinds of fault into a leader, a follower, the controller and the metadata store, all real processes, with
# MESSAGES records per combination. To select one: ARGS="-k 'leader and killed'"
faults: $(VENV)/.test ## Inject twelve kinds of fault into real processes
	@FAULT_MESSAGES=$(MESSAGES) $(LONG) tests/processes/faults $(ARGS)

# Kill, pause or isolate a random node of a three-voter cluster, FAULT_COUNT times in a row. SEED determines the choices.
FAULT_COUNT ?= 100
voter-faults: $(VENV)/.test ## Inject random faults into a cluster of three voters
	@FAULT_COUNT=$(FAULT_COUNT) $(LONG) tests/processes/faults/test_random_voter_faults.py $(ARGS)

# It needs root, iproute2, nftables, Java 17 and Maven.
test-routed: $(VENV)/.test ## Test clusters behind a router with delay, outages and a firewall
	@$(LONG) tests/deployment/routed.py $(ARGS)

# The image needs root, buildah, debootstrap, kcat and Kerberos, and Keycloak needs Java 17 and Maven.
test-deployment: T = tests/deployment/test_*.py tests/deployment/image.py tests/deployment/keycloak.py
test-deployment: $(VENV)/.test ## Test the image, the Keycloak recipe, the alerts and a cluster on test hosts
	@PYKBROKER_CHECK_SKIPS=1 $(LONG) $(T) $(ARGS)

# This needs root, Debian 12, cgroups v1, micromamba, debootstrap and buildah. The cluster is upgraded from 1.7.0 to HEAD.
UPGRADE_FROM ?= c6087be8
test-kubernetes: $(VENV)/.test ## Run the commands of docs/cluster/kubernetes.md in a Kubernetes cluster of its own
	tests/deployment/kubernetes/prepare.sh build/kubernetes $(UPGRADE_FROM)
	@tests/deployment/kubernetes/cluster.sh build/kubernetes $(LONG) --exitfirst tests/deployment/kubernetes/page.py $(ARGS)

# This needs root, QEMU and debootstrap. tests/programs/guest/README.md shows how to use it.
GUEST ?= build/guest
guest: $(GUEST)/disk ## Build a virtual machine with systemd and Docker Engine

$(GUEST)/disk:
	tests/programs/guest/guest.sh build $(GUEST)

# Install the secured configuration in a copy of the guest, cut its power ten times under load, and restore a backup.
power-cuts: $(VENV)/.test guest ## Cut the power of that virtual machine under load
	rm -rf build/power-cuts && mkdir -p build
	@$(BIN)/python -m tests.programs.guest.power_cuts $(GUEST) build/power-cuts $(ARGS)

##@ Benchmarks and packages

bench: $(VENV)/.test ## Run the benchmarks (bench/README.md)
	@$(BIN)/python bench/run.py $(ARGS)

# Both get the Python of the benchmarks, because builds of Python differ in speed.
both-releases: $(VENV)/.test ## Install the previous release in build/previous, and this checkout in build/candidate
	rm -rf build/previous build/candidate
	$(BIN)/python -m venv build/previous
	$(BIN)/python -m venv build/candidate
	commit=$$($(BIN)/python -c 'from tests.support.processes import releases; print(releases.RELEASES[releases.LAST_RELEASE])') && \
	  build/previous/bin/pip install --quiet --disable-pip-version-check "git+file://$(CURDIR)@$$commit"
	build/candidate/bin/pip install --quiet --disable-pip-version-check .

# It needs root, Go, Java 17, Maven, the programs of a slow disk (bench/README.md), and an otherwise idle machine.
ordinary-day: both-releases ## Compare an ordinary day on both, with default settings
	@unshare --mount $(BIN)/python bench/ordinary_day.py build/previous/bin/pykbroker build/candidate/bin/pykbroker $(ARGS)

# Build the sdist and a wheel from it, then install the wheel into an empty environment and test it with a client. auditwheel
# checks the platform tag of a wheel that contains the C extension.
dist: $(VENV)/.test ## Build the sdist and the wheel, and try the wheel
	rm -rf dist build/alone
	PYKBROKER_COMPILED=1 $(BIN)/python -m build --outdir dist .
	@for wheel in dist/*linux_*.whl; do \
	  [ ! -e "$$wheel" ] || $(BIN)/python .ci/check_wheel.py "$$wheel" || exit; \
	done
	$(PYTHON) -m venv build/twine
	build/twine/bin/pip install --quiet --disable-pip-version-check --no-compile 'twine>=6.1'
	build/twine/bin/twine check --strict dist/*
	$(PYTHON) -m venv build/alone
	build/alone/bin/pip install --quiet --disable-pip-version-check dist/*.whl
	build/alone/bin/pykbroker version
	$(BIN)/python .ci/try_installed.py build/alone/bin/pykbroker

publish: ## Upload the tagged commit to a package index (REPOSITORY=URL of its source)
	@[ -n "$(REPOSITORY)" ] || { echo "The README's links need the repository's address: make publish REPOSITORY=https://..."; exit 2; }
	@tag=v$$(sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml); \
	  git tag --points-at HEAD | grep -qxF "$$tag" && [ -z "$$(git status --porcelain)" ] || \
	  { echo "Publish only an unchanged checkout of the tag $$tag."; exit 2; }
	PYKBROKER_REPOSITORY="$(REPOSITORY)" $(MAKE) dist
	build/twine/bin/twine upload dist/*

$(VENV)/.mutation: $(VENV)/.test
	@$(PIP_INSTALL) -e '.[mutation]'
	@touch $@
