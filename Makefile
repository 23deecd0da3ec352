# The ways into this repository. `make` lists them. They need Rust, a C compiler and make. The tests also need curl, the server
# programs of PostgreSQL 13 or later, PgBouncer and nginx; what a target needs beyond that stands in its line.

CARGO ?= cargo

.DEFAULT_GOAL := help
.PHONY: help run demo build test test-erp test-odoo test-shop test-server package test-breaks test-clients test-desk bench bench-growth release bench-faults lint lint-format lint-code lint-scripts lint-alerts lint-docs lint-dependencies openapi schema settings check-licences check-contract fuzz fuzz-api fmt

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: ## build the service and serve orders from a SQLite file, on http://127.0.0.1:8080
	@sh tests/tools/need-port.sh
	$(CARGO) run --locked -- serve

demo: ## open a shop before the service and an ERP behind it, to buy something and see it arrive and be shipped (needs Node.js 20 and Python 3.11)
	@sh tests/tools/need-tryton.sh
	@sh tests/tools/need-shop.sh
	@$(CARGO) test --locked --quiet --test demo

build: ## build the service without running it
	$(CARGO) build --locked

test: ## run all tests and a short mix of faults, on both databases (needs curl; installs PostgreSQL, PgBouncer and nginx where it may)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-bench.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh

bench: release ## measure the speed and write docs/benchmarks.md; QUICK=1 takes two minutes, ONLY=backlog one part, SECONDS (10) for each measurement
	python3 -B tests/perf/bench.py $(if $(QUICK),--quick) $(if $(ONLY),--only $(ONLY)) $(if $(SECONDS),--seconds $(SECONDS))

bench-growth: release ## measure it with 1 and 10 million orders, the cleaner and long polls; ROWS="100000" sets other sizes
	python3 -B tests/perf/growth.py $(if $(ROWS),--rows $(ROWS))

# What is measured, and what measures it.
release:
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-bench.sh
	@sh tests/tools/need-wrk.sh
	$(CARGO) build --release --locked

bench-faults: ## break the service for MINUTES (30) and write docs/fault-report.md; SEED repeats a run
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-bench.sh all
	$(CARGO) build --locked --release
	TEST_PROGRAM=$(abspath $(or $(CARGO_TARGET_DIR),target))/release/order-service \
		$(CARGO) test --locked --test chaos -- --minutes $(or $(MINUTES),30) $(if $(SEED),--seed $(SEED)) --report docs/fault-report.md

test-desk: ## use the desk in a real browser, as people do (installs Chromium and its driver where it may)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-chromium.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- desk::

test-erp: ## run the tests against a real ERP, Tryton (sets it up below target; needs Python 3.11 or later)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-tryton.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- tryton::

test-odoo: ## run the tests against a real Odoo 19 (unpacks Debian's package below target; needs Python 3.11); PACKAGE names a package
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-odoo.sh $(PACKAGE)
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- odoo::

test-shop: ## sell in a real shop, Vendure, ship in a real ERP, and find each sale and each parcel once (needs Node.js 20 and Python 3.11)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-tryton.sh
	@sh tests/tools/need-shop.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- vendure::

test-clients: ## run the clients of docs/clients against the service (needs Python 3, Node.js, PHP; installs them where it may)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-clients.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- clients::

package: ## build the Debian package, into target/debian (builds cargo-deb once)
	@CARGO="$(CARGO)" sh tests/tools/need-cargo-deb.sh
	PATH="$${CARGO_TARGET_DIR:-target}/tools/bin:$$PATH" $(CARGO) deb --locked

test-server: $(if $(PACKAGE),,package) ## follow docs/server.md on a clean Debian that is made for it (needs root); PACKAGE names a package
	@sh tests/tools/need-debian.sh
	@sh tests/tools/test-server.sh $(PACKAGE)

test-breaks: ## break the database on purpose, and see that the history check notices each break
	@sh tests/tools/need-postgres.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test proofs -- --ignored history::

lint: lint-format lint-code lint-scripts lint-alerts lint-docs lint-dependencies ## check format, code, alerts, docs and dependencies

lint-format: ## check that the code is formatted
	@sh tests/tools/need-component.sh rustfmt
	$(CARGO) fmt --check

lint-code: ## check the code with clippy; a warning is an error
	@sh tests/tools/need-component.sh clippy
	$(CARGO) clippy --locked --all-targets -- --deny warnings
	$(CARGO) clippy --locked --test e2e --test demo --test chaos -- --deny warnings

lint-scripts: ## check the Python of the tests (needs Python 3)
	@sh tests/tools/check-scripts.sh

lint-alerts: ## check the alerts, and that each fires when it should (fetches promtool where it may)
	@sh tests/tools/check-alerts.sh

lint-docs: ## check that the documentation of the code builds without a warning
	RUSTDOCFLAGS="--deny warnings" $(CARGO) doc --locked --no-deps --document-private-items

lint-dependencies: ## look for unused and for vulnerable dependencies
	@CARGO="$(CARGO)" sh tests/tools/check-dependencies.sh

check-licences: ## as lint-dependencies, and build what it takes to check licences and sources (once, in ten minutes)
	@CARGO="$(CARGO)" sh tests/tools/check-dependencies.sh licences

openapi: ## write openapi/openapi.json anew from the code
	$(CARGO) run --locked --quiet -- openapi > openapi/openapi.json.new
	mv openapi/openapi.json.new openapi/openapi.json

settings: ## regenerate .env.example from src/config.rs
	$(CARGO) run --locked --quiet -- settings > .env.example.new
	mv .env.example.new .env.example

schema: ## regenerate docs/schema.sql from the migrations (needs PostgreSQL's server programs; compiles nothing)
	@sh tests/tools/write-schema.sh

check-contract: ## lint the contract document and compile a TypeScript client made of it (needs Node.js and npm)
	@sh tests/tools/check-contract.sh

fuzz: ## read for SECONDS (180) what strangers may send, made up by libFuzzer (needs a C++ compiler)
	RUSTC_WORKSPACE_WRAPPER=tests/tools/with-coverage.sh $(CARGO) build --locked --features fuzz --example fuzz
	mkdir -p target/fuzz
	target/debug/examples/fuzz -max_total_time=$(or $(SECONDS),180) -artifact_prefix=target/fuzz/failed- -print_final_stats=1 \
		target/fuzz tests/payloads

fuzz-api: ## fuzz the running service by its own contract document (needs Python 3; FUZZ_DATABASE_URL adds PostgreSQL)
	@CARGO="$(CARGO)" sh tests/tools/fuzz-api.sh

fmt: ## format the code
	@sh tests/tools/need-component.sh rustfmt
	$(CARGO) fmt
