# `make run` and `make test` do all the setup that they need on a fresh machine. `make help` lists all targets.
# This file has the everyday ones, and .ci/more.mk has the others.

# Any Python from 3.11 on works: make PYTHON=python3.13
ifndef PYTHON
PYTHON := $(shell sh .ci/choose_python.sh)
endif
VENV := .venv
BIN := $(VENV)/bin
ARGS ?=
# The test paths, for example `make test T=tests/unit/wire`. T is used without quotes, so it can hold several.
T ?=
# The slow tier waits more than it computes, so two workers per CPU take half as long as one. More than eight do not help.
WORKERS ?= $(shell $(PYTHON) -c 'import os; print(min(8, 2 * (os.cpu_count() or 1)))')

# All random choices of the tests derive from this number (tests/support/seeds.py).
SEED ?= 0
export SEED

# Many containers set this variable. Each process that a test starts would then compile all of its imports again.
export PYTHONDONTWRITEBYTECODE :=

# A target whose name is a plain word is not a file.
.PHONY: $(shell sed -n 's/^\([a-z][a-z-]*\):.*/\1/p' Makefile .ci/more.mk)

##@ Everyday commands

run: $(VENV)/.run ## Start a broker on 127.0.0.1:9092
	@$(BIN)/pykbroker serve $(ARGS)

# For example: make cluster N=5 ARGS=--kill-one
N ?= 3
cluster: $(VENV)/.run ## Start a local cluster of N brokers
	@$(BIN)/pykbroker cluster $(N) $(ARGS)

PYTEST = PYTHONHASHSEED=$(SEED) $(BIN)/python -m pytest -q -n $(WORKERS) --dist worksteal
# The fast tier is limited by the CPU. Each worker collects all tests, and faulthandler's timer starts a thread for each test.
FAST_WORKERS = $(shell $(PYTHON) -c 'import os; print(min(8, 1 + (os.cpu_count() or 1)))')
FAST_TIER = --tier=fast -o faulthandler_timeout=0

test: WORKERS = $(FAST_WORKERS)
test: $(VENV)/$(if $(T),.test,.fast-tests) ## Run the fast tier, or with T=PATH every test in that path
	@$(PYTEST) $(if $(T),$(T),$(FAST_TIER)) $(ARGS)

test-all: $(VENV)/.test ## Run all tiers (Java 17, Maven)
	@$(PYTEST) $(T) $(ARGS)

check: $(VENV)/.test ## Check formatting, lint, types and import layers
	@mkdir -p .mypy_cache/types && ln -sfn ../../compat-tests .mypy_cache/types/pykbroker_conformance
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

check-dependencies: $(VENV)/.test ## Check that the required dependencies need no new source build; needs a package index
	$(BIN)/python .ci/check_dependencies.py

format: $(VENV)/.test ## Format the code, and fix what Ruff can
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

# The site's tools get a separate environment, without pykbroker. A broken link or anchor fails the build.
docs: build/docs/.installed ## Build the manual as a searchable site in build/site; needs Graphviz
	build/docs/bin/sphinx-build --quiet --fail-on-warning --fresh-env --conf-dir docs --doctree-dir build/docs/doctrees . build/site
	@echo "Open build/site/index.html in a browser."

build/docs/.installed: pyproject.toml
	@$(PYTHON) -m venv build/docs
	@$(PYTHON) -c 'import tomllib; print(*tomllib.load(open("pyproject.toml", "rb"))["project"]["optional-dependencies"]["docs"], sep="\n")' \
	  > build/docs/requirements.txt
	@build/docs/bin/pip install --quiet --disable-pip-version-check --no-compile -r build/docs/requirements.txt
	@touch $@

clean: ## Delete the virtual environment, the builds and the caches
	rm -rf $(VENV) build dist wire/records/compiled-* .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache

help: ## List all targets
	@awk -F ':.* ## ' '/^##@/ { print "\n" substr($$0, 5) } /^[a-z-]+:.* ## / { printf "  %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

$(VENV)/bin/python:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11) and "pykbroker needs Python 3.11 or newer: make PYTHON=...")'
	@echo "Creating the virtual environment $(VENV)." >&2
	@$(PYTHON) -m venv $(VENV)

# An edit to the source of the C extension disables the extension. Installing again rebuilds it.
INSTALL_INPUTS := pyproject.toml hatch_build.py $(addprefix wire/records/,parsing.py parsing.pxd key_offsets.py key_offsets.pxd checksums.py checksums.pxd)
# `PYKBROKER_PLAIN=1 make ...` applies to that run, and must not leave the environment without the extension.
PIP_INSTALL = PYKBROKER_PLAIN= $(BIN)/pip install --quiet --disable-pip-version-check

$(VENV)/.run: $(INSTALL_INPUTS) | $(VENV)/bin/python
	@echo "Installing pykbroker and building its C extension, which takes about half a minute." >&2
	@$(PIP_INSTALL) -e .
	@touch $@

$(VENV)/.fast-tests: $(INSTALL_INPUTS) | $(VENV)/bin/python
	@echo "Installing pykbroker, pytest and the client libraries, which takes about a minute." >&2
	@$(PIP_INSTALL) -e '.[fast-tests]'
	@touch $@ $(VENV)/.run

$(VENV)/.test: $(INSTALL_INPUTS) | $(VENV)/bin/python
	@echo "Installing pykbroker and all tools for tests and checks, which takes up to two minutes." >&2
	@$(PIP_INSTALL) -e '.[test]'
	@touch $@ $(VENV)/.fast-tests $(VENV)/.run

include .ci/more.mk
