# Everything a newcomer needs: `make demo`, `make test`. Each target installs what is missing on Debian
# and Ubuntu, and gets RocksDB once per machine (scripts/cargo).

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

# All clones share this folder, so that the dependencies are built once.
CACHE := $(or $(CAIRN_BUILD_CACHE),$(if $(XDG_CACHE_HOME),$(XDG_CACHE_HOME)/cairn,$(HOME)/.cache/cairn))
export CARGO_TARGET_DIR ?= $(CACHE)/target

RELEASE = scripts/cargo build --release

TESTBED = $(RELEASE) --bin cairn --bin testbed; . scripts/install.sh; need_fault_programs; "$(CARGO_TARGET_DIR)/release/testbed"

.PHONY: help setup build tune package demo test test-long lint lint-scripts fuzz-sql fuzz-races bench measure pgbench sim soak nemesis testbed

help: ## this list
	@sed -n 's/^\([a-z-]*\):.*## /make \1\t/p' $(MAKEFILE_LIST) | expand -t 19

setup: ## install what is missing
	@scripts/setup

build: ## the release binary, ~/.cache/cairn/target/release/cairn
	@$(RELEASE) --bin cairn

tune: ## an optimised binary that rebuilds quickly, for benchmarks; of another commit with COMMIT=af5cf96
	@scripts/tune $(COMMIT)

package: ## an archive, a .deb and an OCI image, in ~/.cache/cairn/target/package; profile-guided unless PGO=off
	@$(if $(filter off,$(PGO)),scripts/cargo build --profile dist --bin cairn,scripts/pgo)
	@CAIRN="$(CARGO_TARGET_DIR)/dist/cairn" scripts/package

demo: ## three nodes with a shop under traffic, the web console and a SQL shell
	@scripts/cargo build --profile demo --package cairn --no-default-features && "$(CARGO_TARGET_DIR)/demo/cairn" demo

test: ## all tests that CI runs, or some: TESTS="-p txn"
	@scripts/test $(TESTS)

test-long: ## the tests that are too slow for CI, or some: STEPS="hostile drivers"
	@scripts/test-long $(STEPS)

# With the features of scripts/test, so that the two share their build scripts.
lint: lint-scripts ## formatting, clippy and lint-scripts
	@scripts/timed rustfmt cargo fmt --all --check
	@scripts/timed clippy scripts/cargo clippy --workspace --all-targets --no-default-features --features cairn/complete -- -D warnings

lint-scripts: ## shellcheck, eslint and tsc
	@scripts/timed "lint of the scripts" scripts/lint

fuzz-sql: ## random SQL compared with PostgreSQL 15 and with the optimiser or fast paths off: STATEMENTS=100000 SEED=1
	@$(RELEASE) --bin cairn --bin sqlfuzz --bin testbed && scripts/fuzz-sql

fuzz-races: ## concurrent writes, routines and DDL, checked against a model: SECONDS_EACH=225 SEED=1
	@$(RELEASE) --bin cairn --bin racefuzz --bin testbed && scripts/fuzz-races

bench: ## Cairn and PostgreSQL 15 in one run, a table of ratios: BENCH="--nodes 3 orm queue"
	@$(RELEASE) --bin cairn --bin testbed && scripts/bench $(BENCH)

measure: ## measure this commit, and rewrite the figures of the docs: ARGS="GROUP...", ARGS=--help
	@$(RELEASE) --bin testbed && scripts/measure $(ARGS)

pgbench: ## pgbench's scripts on one node and on three, checked: SECONDS_EACH=60 SCALE=10
	@$(TESTBED) pgbench

sim: build ## the whole cluster simulated: SEEDS=1000 seeds
	@"$(CARGO_TARGET_DIR)/release/cairn" sim --seeds $${SEEDS:-1000}

soak: ## kill -9 loops on real processes: ROUNDS=20
	@$(TESTBED) soak

nemesis: ## self-checking workloads on three nodes in network namespaces, under all faults: SECONDS_EACH=120 TOGETHER=1 (root)
	@$(TESTBED) nemesis

testbed: ## any other scenario on real processes: ARGS="outage --tries 5", ARGS=--help
	@$(TESTBED) $(ARGS)
