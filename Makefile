# The one door. `make run` and `make test` do all the set-up they need on a fresh machine.

# any from 3.11 on: make PYTHON=python3.13
ifndef PYTHON
PYTHON := $(shell sh .ci/choose_python.sh)
endif
VENV := .venv
BIN := $(VENV)/bin
ARGS ?=
# unquoted on purpose: `make test T=tests/wire` runs a part
T ?=
# tests wait more than they compute: two for each processor take half the time of one, and eight are enough
WORKERS ?= $(shell $(PYTHON) -c 'import os; print(min(8, 2 * (os.cpu_count() or 1)))')

# Where this variable is set, as in many containers, each of the many processes that tests start would compile all that it imports.
export PYTHONDONTWRITEBYTECODE :=

.PHONY: run cluster test compiled test-compiled fuzz-extension test-plain test-oldest-client test-windows check-windows check format compat compat-reference compat-cluster deaths simulation differential fuzz eos faults troubles bench dist examples clean

run: $(VENV)/.run
	@$(BIN)/pykbroker serve $(ARGS)

# three brokers on this machine; make cluster N=5 ARGS=--kill-one
N ?= 3
cluster: $(VENV)/.run
	@$(BIN)/pykbroker cluster $(N) $(ARGS)

# some: a case of the conformance suite that is about behaviour is asked in its lowest and highest version, and in every fourth
# between them, and tests marked as thorough are left out. make test CASE_VERSIONS=all runs everything, as CI does.
CASE_VERSIONS ?= some
test: $(VENV)/.test
	@$(BIN)/python -m tests.compile_all $(T)
	@$(BIN)/python -m pytest -q -n $(WORKERS) --dist loadgroup --case-versions=$(CASE_VERSIONS) $(T) $(ARGS)

# The install builds the C extension if it can. This target fails, with the reason, if it cannot be built.
compiled: $(VENV)/.run
	@$(BIN)/pykbroker compile

# the tests of records and logs with the C extension
RECORD_TESTS = $(BIN)/python -m pytest -q -n $(WORKERS) tests/wire/records tests/log $(ARGS)
test-compiled: fuzz-extension
	@$(RECORD_TESTS)

# the C extension against plain Python under AddressSanitizer (Linux, GCC), and malformed batches through every reader
fuzz-extension: $(VENV)/.test compiled
	@$(BIN)/python -m tests.wire.fuzz_extension --sanitize
	@$(BIN)/python -m tests.wire.fuzz --target records --frames 30000

# the tests of records and logs as plain Python, which is what users without a C compiler run
test-plain: $(VENV)/.test
	@PYKBROKER_PLAIN=1 $(RECORD_TESTS)

# the commands that produce and consume, with the oldest confluent-kafka that pyproject.toml allows (wheels up to Python 3.11)
test-oldest-client: $(VENV)/.test
	@$(BIN)/pip install --quiet --disable-pip-version-check --upgrade --only-binary :all: --no-deps --target build/oldest-client confluent-kafka==2.1.0
	@PYTHONPATH=build/oldest-client $(BIN)/python -m pytest -q --case-versions=some tests/cli/test_records.py tests/cli/test_sending.py \
	  tests/cli/test_receiving.py tests/cli/test_perf_tests.py $(ARGS)

# Windows' own Python in Wine: a broker in a test, the logs, the decisions, and a broker that is killed under a producer
test-windows: T = tests/testing/test_plugin.py tests/windows tests/broker/test_process.py tests/log tests/core tests/house/test_kill9.py
test-windows: $(VENV)/.test check-windows
	@tests/windows/run.sh -m pytest -q -n 2 -p no:cacheprovider --case-versions=some $(T) $(ARGS)

# calls that Windows lacks, or has otherwise
check-windows: $(VENV)/.test
	@mkdir -p .mypy_cache/types && ln -sfn ../../compat-tests .mypy_cache/types/pykbroker_conformance
	@$(BIN)/mypy --platform win32 --cache-dir .mypy_cache/windows -p pykbroker -p wire -p zk

check: $(VENV)/.test
	@mkdir -p .mypy_cache/types && ln -sfn ../../compat-tests .mypy_cache/types/pykbroker_conformance
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

format: $(VENV)/.test
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

# The conformance suite. make compat BOOTSTRAP=HOST:PORT asks any broker; without it, a fresh pykbroker.
# CLIENTS=all: also through client libraries of other languages, with the toolchains that the machine has
CLIENTS ?= python
COMPAT = $(BIN)/python -m pytest compat-tests -n $(WORKERS) --dist loadgroup
compat: $(VENV)/.test
	@$(COMPAT) --clients $(CLIENTS) $(if $(BOOTSTRAP),--bootstrap $(BOOTSTRAP)) $(ARGS)

# make compat-reference VERSION=3.9.2 NODES=1: Apache Kafka answers all clients; needs Java 17 and Maven
VERSION ?= 4.4.0
NODES ?= 1
compat-reference: CLIENTS = all
compat-reference: $(VENV)/.test
	@$(COMPAT) --clients $(CLIENTS) --reference $(VERSION) --nodes $(NODES) $(ARGS)

# what several brokers do differently from one, asked of three; the whole suite: make compat ARGS="--nodes 3"
CASES := compat-tests/cases/behaviour
compat-cluster: $(VENV)/.test
	@$(BIN)/python -m pytest -q --nodes 3 $(CASES)/admin/test_partitions.py $(CASES)/metadata/test_metadata.py \
	  $(CASES)/metadata/test_describe_cluster.py $(CASES)/groups/test_find_coordinator.py $(CASES)/groups/test_list_groups.py \
	  $(CASES)/transactions/test_coordinator.py compat-tests/clients/test_deaths.py --clients confluent-kafka $(ARGS)

# leaders of three brokers die under clients of six libraries; ARGS="--reference 3.9.2" kills Apache Kafkas
DEATHS ?= 10
deaths: CLIENTS = confluent-kafka,kafka-python,aiokafka,java,franz-go,kafkajs
deaths: $(VENV)/.test
	@$(BIN)/python -m pytest -q compat-tests/clients/test_deaths.py --nodes 3 --clients $(CLIENTS) --deaths $(DEATHS) $(ARGS)

# spoiled frames of every message and version, as long as you like: make fuzz ARGS="--seconds 600"
fuzz: $(VENV)/.test
	@$(BIN)/python -m tests.wire.fuzz $(ARGS)

# the same requests and command lines to pykbroker and to Apache Kafka (Java 17, Maven), every difference listed; ARGS="--reference 3.9.2"
differential: $(VENV)/.test
	@$(BIN)/python -m tests.differential.run --corpus $(ARGS)
	@$(BIN)/python -m tests.differential.run --generated 1200 --seed 7 $(ARGS)
	@$(BIN)/python -m tests.differential.command_lines
	@$(BIN)/python -m tests.differential.histories --count 200
	@$(BIN)/python -m tests.differential.histories --count 200 --streams
	@$(BIN)/python -m tests.differential.histories --count 100 --share
	@$(BIN)/python -m tests.differential.histories --count 100 --classic
	@$(BIN)/python -m tests.differential.histories --count 100 --mixed

# histories of a cluster on virtual time, each from its seed: make simulation SEEDS=1-10000 (docs/simulation.md)
SEEDS ?= 1-1000
simulation: $(VENV)/.test
	@$(BIN)/python -m tests.simulation --seeds $(SEEDS) $(ARGS)

# tests that tell how they get on, and that do not hang although they take long
LONG = $(BIN)/python -m pytest -q -s -o faulthandler_timeout=0

# exactly once under fire: stock clients copy MESSAGES in transactions while brokers and copiers are killed -9; one broker, and
# three: ARGS="-k Three"
MESSAGES ?= 100000
eos: $(VENV)/.test
	@EOS_MESSAGES=$(MESSAGES) $(LONG) tests/broker/test_exactly_once.py $(ARGS)

# three brokers and their znodes as processes, twelve kinds of trouble for each of four victims, MESSAGES under each; one of these
# cells: ARGS="-k 'leader and killed'"
faults: $(VENV)/.test
	@FAULT_MESSAGES=$(MESSAGES) $(LONG) tests/faults/processes $(ARGS)

# three nodes that keep the metadata together: one after the other is killed, paused or cut off, by the dice of SEED
TROUBLES ?= 100
SEED ?= 1
troubles: $(VENV)/.test
	@TROUBLES=$(TROUBLES) SEED=$(SEED) $(LONG) tests/faults/processes/test_voters.py $(ARGS)

# measures the default install: with the C extension if this machine can build it
bench: $(VENV)/.test
	@$(BIN)/python bench/run.py $(ARGS)

# sdist, a wheel made of it, and the wheel alone in an empty environment: it has to serve a client. auditwheel says whether a wheel
# with the C extension runs on as many machines as its name promises.
dist: $(VENV)/.test
	rm -rf dist build/alone
	PYKBROKER_COMPILED=1 $(BIN)/python -m build --outdir dist .
	@for wheel in dist/*linux_*.whl; do \
	  [ ! -e "$$wheel" ] || $(BIN)/python .ci/check_wheel.py "$$wheel" || exit; \
	done
	$(PYTHON) -m venv build/alone
	build/alone/bin/pip install --quiet --disable-pip-version-check dist/*.whl
	build/alone/bin/pykbroker version
	$(BIN)/python .ci/try_installed.py build/alone/bin/pykbroker

# The frameworks in docs/testing.md and docs/asyncio.md pin their own dependencies, so they get a separate environment.
examples: build/examples/.installed
	build/examples/bin/python -m pytest -q -p no:asyncio tests/testing/test_guide.py tests/house/test_typed.py $(ARGS)

build/examples/.installed: pyproject.toml
	@$(PYTHON) -m venv build/examples
	@PYKBROKER_PLAIN=1 build/examples/bin/pip install --quiet --disable-pip-version-check -e '.[examples]' pytest pytest-timeout
	@touch $@

clean:
	rm -rf $(VENV) build dist wire/records/compiled-* .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache

$(VENV)/bin/python:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "pykbroker needs Python 3.11 or newer: make PYTHON=...")'
	@$(PYTHON) -m venv $(VENV)

# An edit to the source of the C extension disables the extension. Installing again rebuilds it.
INSTALL_INPUTS := pyproject.toml hatch_build.py wire/records/parsing.py wire/records/parsing.pxd
# `PYKBROKER_PLAIN=1 make ...` applies to that run, and must not leave the environment without the extension.
PIP_INSTALL = PYKBROKER_PLAIN= $(BIN)/pip install --quiet --disable-pip-version-check

$(VENV)/.run: $(INSTALL_INPUTS) | $(VENV)/bin/python
	@$(PIP_INSTALL) -e .
	@touch $@

$(VENV)/.test: $(INSTALL_INPUTS) | $(VENV)/bin/python
	@$(PIP_INSTALL) -e '.[test]'
	@touch $@ $(VENV)/.run
