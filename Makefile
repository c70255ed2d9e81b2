# Everything a newcomer needs: `make demo`, `make test`. Each target installs what is missing on Debian
# and Ubuntu (scripts/setup) and builds RocksDB once per machine (scripts/rocksdb).

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

# Workspace crates of different clones have different names in it, registry crates are shared.
CACHE := $(or $(CAIRN_BUILD_CACHE),$(if $(XDG_CACHE_HOME),$(XDG_CACHE_HOME)/cairn,$(HOME)/.cache/cairn))
export CARGO_TARGET_DIR ?= $(CACHE)/target

# Sets ROCKSDB_LIB_DIR if the shared library can be had; otherwise cargo builds RocksDB itself.
PREPARE = scripts/setup; lib=$$(scripts/rocksdb $(ROCKSDB_OPTIONS) || true); if [ -n "$$lib" ]; then export ROCKSDB_LIB_DIR="$$lib" ROCKSDB_STATIC=1; fi;

TESTBED = $(PREPARE) cargo build --release --bin cairn --bin testbed; . scripts/install.sh; \
	{ need_program ip iproute2 && need_program nft nftables && need_program strace; } || true; \
	"$(CARGO_TARGET_DIR)/release/testbed"

.PHONY: help setup build package demo test lint lint-scripts fuzz-sql bench pgbench sim soak nemesis testbed

help: ## this list
	@sed -n 's/^\([a-z-]*\):.*## /make \1\t/p' $(MAKEFILE_LIST) | expand -t 19

setup: ## install what is missing
	@scripts/setup

build: ## the release binary, ~/.cache/cairn/target/release/cairn
	@$(PREPARE) cargo build --release --bin cairn --bin testbed

package: ## a stripped archive and a .deb, in ~/.cache/cairn/target/package; profile-guided unless PGO=off
	@$(PREPARE) $(if $(filter off,$(PGO)),cargo build --release --bin cairn,scripts/pgo) && scripts/package

demo: ROCKSDB_OPTIONS := --quick
demo: ## three nodes with a shop under traffic, the web console and a SQL shell
	@$(PREPARE) cargo build --profile demo --bin cairn && "$(CARGO_TARGET_DIR)/demo/cairn" demo

test: ## all tests that CI runs, or some: TESTS="-p txn"
	@$(PREPARE) scripts/test $(TESTS)

lint: lint-scripts ## formatting, clippy and lint-scripts
	@cargo fmt --all --check; $(PREPARE) cargo clippy --workspace --all-targets -- -D warnings

lint-scripts: ## shellcheck, ruff, mypy, eslint and tsc
	@scripts/lint

fuzz-sql: ## random SQL compared with PostgreSQL 15 and with the optimiser off: STATEMENTS=100000 SEED=1
	@$(PREPARE) cargo build --release --bin cairn --bin sqlfuzz --bin testbed && scripts/fuzz-sql

bench: ## Cairn and PostgreSQL 15 in one run, a table of ratios: BENCH="--nodes 3 orm queue"
	@$(PREPARE) cargo build --release --bin cairn && scripts/bench $(BENCH)

pgbench: ## pgbench's scripts on one node and on three, checked: SECONDS_EACH=60 SCALE=10
	@$(TESTBED) pgbench

sim: ## the whole cluster simulated: SEEDS=1000 seeds
	@$(PREPARE) cargo build --release --bin cairn && "$(CARGO_TARGET_DIR)/release/cairn" sim --seeds $${SEEDS:-1000}

soak: ## kill -9 loops on real processes: ROUNDS=20
	@$(TESTBED) soak

nemesis: ## self-checking workloads on three nodes in network namespaces, under all faults: SECONDS_EACH=120 TOGETHER=1 (root)
	@$(TESTBED) nemesis

testbed: ## any other scenario on real processes: ARGS="outage --tries 5", ARGS=--help
	@$(TESTBED) $(ARGS)
