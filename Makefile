# Tasks for working on Ringward; `make` alone lists them.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

# Python keeps what it compiled, also where the environment says that it should not: tests start it hundreds of times.
export PYTHONDONTWRITEBYTECODE :=

# Go compiles only for checks and tests here, which is much quicker without optimization and debug information.
export GOFLAGS ?= '-gcflags=all=-N -l -dwarf=false'

# Empty keeps the Python of .venv, or picks one, preferably 3.14.
PYTHON ?=
BIN := .venv/bin
UV := $(BIN)/uv
TOOLS := .venv/.tools
RUNNING := .venv/.running
LIBRARIES := .venv/.libraries
NATIVE := .venv/.native
FETCH := $(BIN)/python .ci/fetch_programs.py

export PATH := $(CURDIR)/.venv/programs/bin:$(PATH):$(HOME)/.cargo/bin:/usr/sbin

# A uv that knows the registry by its own settings alone may not reach it, where pip does.
INSTALL = { $(UV) pip install --quiet --python $(or $(2),$(BIN))/python --no-deps --require-hashes -r $(1) \
	|| $(or $(2),$(BIN))/python -m pip install --quiet --disable-pip-version-check --no-deps --require-hashes -r $(1); }

.PHONY: clients check-clients help setup run cluster servers extended-programs ready ready-all test test-all bench check check-python check-rust docs check-docs check-docs-types fmt proto console vscode lock lock-programs clean always

help: ## list the tasks
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-8s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: $(LIBRARIES) $(NATIVE) ## create .venv with everything that is needed; .venv/bin/ringward is the program

# The file changes only if everything has to be installed again.
.venv/pyvenv.cfg: always
	@bash .ci/ensure-venv $(PYTHON)

$(TOOLS): .venv/pyvenv.cfg requirements-dev.txt
	@awk '/^[a-z]/ { wanted = /^(packaging|semantic-version|setuptools|setuptools-rust|uv)==/ } wanted' requirements-dev.txt >$@.new
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-deps --require-hashes -r $@.new
	@mv $@.new $@

# What running needs, installed in seconds.
$(RUNNING): $(TOOLS) requirements.txt pyproject.toml setup.py
	@$(call INSTALL,requirements.txt)
	@RINGWARD_NATIVE=0 $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation -e .
	@touch $@

$(LIBRARIES): $(RUNNING) requirements-dev.txt
	@echo "installing libraries" >&2
	@$(call INSTALL,requirements-dev.txt)
	@touch $@

# A link to the extension. It stays missing if it can't be built, so a later run notices that Rust has been installed.
$(NATIVE): native/Cargo.toml native/Cargo.lock $(wildcard native/src/*.rs native/src/*/*.rs) | $(RUNNING)
	@bash .ci/build-native $@ $(if $(filter run cluster,$(MAKECMDGOALS)),--no-retry)

run: $(RUNNING) $(NATIVE) ## start a node with sample data and ask it something; RUN_ONCE=1 stops after the first answers
	@$(BIN)/ringward quickstart $(if $(RUN_ONCE),--once)

cluster: setup ## start a cluster to play with: three nodes, PostgreSQL, Redis, a load balancer; RUN_ONCE=1 as above
	@bash .ci/install-servers --if-possible postgresql redis-server serf haproxy
	@$(FETCH) postgresql redis traefik
	@$(BIN)/ringward local-cluster $(if $(RUN_ONCE),--once)

servers: $(LIBRARIES)
	@bash .ci/install-servers --if-possible
	@$(FETCH) postgresql redis

# With -j 2 the prerequisites of `ready` and `ready-all` run side by side.
ready: setup servers
	@:

extended-programs:
	@.ci/install-extended

ready-all: setup extended-programs clients docs
	@:

# The clients in TypeScript and Go, each with the program through which the tests call it.
SOURCES = $(shell find $(1) \( -name node_modules -o -name build -o -name dist \) -prune -o -type f -print)

%/node_modules/.package-lock.json: %/package-lock.json
	@cd $* && npm ci --silent --ignore-scripts --no-audit --no-fund

sdk/typescript/build/test/driver.js: sdk/typescript/node_modules/.package-lock.json $(call SOURCES,sdk/typescript)
	@cd sdk/typescript && npm run --silent build:test
	@touch $@

build/go-driver: $(call SOURCES,sdk/go)
	@go build -C sdk/go/integration -o "$(CURDIR)/$@" ./driver
	@touch $@

clients: sdk/typescript/build/test/driver.js build/go-driver
	@:

# Tests wait for servers much of their time, so two cores carry four at once. Only an extended test needs the
# plugin of schemathesis, which is slow to import.
PYTEST = $(BIN)/python -m pytest -n 4 --dist worksteal

test: ## run the tests, on real PostgreSQL and real clusters; ARGS="tests/cli -k config" runs some; SLOW=1 adds the slow tests
	@$(MAKE) --no-print-directory -j 2 ready $(if $(SLOW),clients)
	@$(PYTEST) --quick $(if $(SLOW),--slow) -p no:schemathesis $(ARGS)

test-all: ## the same with the slow and the extended tests: third-party servers, Kubernetes, long histories; takes ARGS too
	@$(MAKE) --no-print-directory -j 2 ready-all
	@$(PYTEST) --examples 0.4 $(if $(findstring tests/kubernetes,$(ARGS)),-n 0) $(ARGS)

bench: setup ## measure how fast it is, in about 40 minutes; ARGS="--openfga PATH --check" measures more
	@.ci/install-servers postgresql nghttp2-client
	@$(FETCH) postgresql
	@$(BIN)/ringward bench --output build/bench $(ARGS)

check: check-python check-rust ## format, lint, style, types, layers, generated code: all without changing anything

check-python: $(LIBRARIES)
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/python -m pytest -q --noconftest -p no:schemathesis tests/check_style.py
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/python -m ringward.proto.generate --check
	$(BIN)/python -m ringward.proto.generate_client --check
	$(BIN)/python -m docs.generators.settings_page --check
	$(BIN)/python -m docs.generators.api_page --check
	$(BIN)/python -m helm.dashboards.generate --check
	$(BIN)/python -m helm.generate --check

# With the profile and the Python of the build, clippy reuses the macros and build scripts that were compiled for it.
CLIPPY = PYO3_PYTHON="$(CURDIR)/$(BIN)/python" cargo clippy --quiet --locked --release --features extension-module --all-targets -- -D warnings

check-rust: $(NATIVE)
	@if bash .ci/require-rust 2>/dev/null; then cd native && cargo fmt --check && $(CLIPPY); \
		else echo "native/ is not checked. $$(bash .ci/require-rust 2>&1)" >&2; fi

check-clients: $(LIBRARIES) clients ## format, lint and types of the clients in TypeScript and Go; needs Node.js and Go
	cd sdk/typescript && npm run --silent check
	! gofmt -l sdk/go | grep .
	go vet -C sdk/go ./...
	go vet -C sdk/go/integration -tags helper,vet ./...
	$(BIN)/python -m ringward.proto.generate_go --check

# The generator has an environment of its own, so that running and testing need not install it.
.venv/docs/.installed: $(TOOLS) docs/site/requirements.txt
	@$(BIN)/python -m venv --clear $(@D)
	@$(call INSTALL,docs/site/requirements.txt,$(@D)/bin)
	@touch $@

docs: .venv/docs/.installed ## build the manual as a site with search, in build/site; any warning is an error
	@rm -rf build/site build/site-cache
	@.venv/docs/bin/sphinx-build --quiet --fail-on-warning --conf-dir docs/site --doctree-dir build/site-cache . build/site
	@echo "Open build/site/index.html"

check-docs: docs check-docs-types ## build the site, and check the types of its configuration

check-docs-types: $(LIBRARIES) .venv/docs/.installed
	$(BIN)/mypy --python-executable .venv/docs/bin/python --cache-dir .mypy_cache/docs docs/site/conf.py

fmt: setup ## format the code and mend what ruff can mend
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

proto: setup ## generate Python, Go, openapi.json and the API reference from the .proto files; needs Go
	$(BIN)/python -m ringward.proto.generate
	$(BIN)/python -m ringward.proto.generate_client
	$(BIN)/python -m docs.generators.api_page
	$(BIN)/python -m ringward.proto.generate_go

console: ## format, build and check the console; needs Node.js
	cd console && npm ci && npm run fmt && npm run build && npm run check

vscode: editors/vscode/node_modules/.package-lock.json ## check and package editors/vscode/build/ringward.vsix; needs Node.js
	cd editors/vscode && npm run --silent check && npm run --silent package

# Keeps the versions that are pinned already, unless ARGS has --upgrade or --upgrade-package NAME. pip refuses a hashed lock that
# lacks an extra which one of its packages asks for, hence --no-strip-extras.
LOCK = $(UV) pip compile --quiet --generate-hashes --no-strip-extras --no-emit-index-url --no-header --universal \
	--python-version 3.14 $(ARGS)

lock: ## pin what pyproject.toml and the requirements.in files name; needs uv
	$(LOCK) pyproject.toml -o requirements.txt
	$(LOCK) pyproject.toml --extra dev -o requirements-dev.txt
	for folder in deploy/image docs/site tests/clients/python; do \
		$(LOCK) $$folder/requirements.in -o $$folder/requirements.txt; done

lock-programs: $(LIBRARIES)
	$(FETCH) lock

clean: ## remove caches and built packages, not .venv
	rm -rf build dist ./*.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find . -name __pycache__ -not -path './.venv/*' -prune -exec rm -rf {} +
