# `make` lists the targets, grouped by the `##@` headings.
#
# Building needs Rust, a C compiler and the OpenSSL headers. The tests also need Python 3, and use
# PostgreSQL 13 or later if it's installed (docs/testing.md). Targets that install packages use
# apt-get, and only as root. For other users they print the command.

CARGO ?= cargo
TARGET := $(or $(CARGO_TARGET_DIR),target)

# Debian installs nginx and PgBouncer there, and leaves that directory out of an ordinary user's PATH.
export PATH := $(PATH):/usr/sbin

.DEFAULT_GOAL := help
.PHONY: help run example demo build docs test test-citus test-erp test-odoo test-odoo-short test-shop test-server package archive notices sbom test-breaks test-clients test-desk simulate simulate-api bench bench-wide bench-growth bench-statement bench-stock bench-idle bench-odoo dist chaos lint lint-format lint-code lint-scripts lint-alerts lint-docs lint-dependencies openapi schema settings check-licences check-contract fuzz fuzz-api fmt

##@ Everyday

run: ## build and serve on http://127.0.0.1:8080, with a SQLite database
	@sh tests/tools/need-openssl.sh
	@sh tests/tools/need-port.sh
	$(CARGO) run --locked -- serve

example: ## serve examples/minimal, with Swagger UI on http://127.0.0.1:8100/docs/ (option: DATABASE=postgres://...)
	@sh tests/tools/need-openssl.sh
	$(CARGO) run --locked --bin minimal -- 127.0.0.1:8100 '$(or $(DATABASE),$(TARGET)/example.db)'

test: ## run the tests and a short chaos run (as root, installs Python 3 and PostgreSQL; MATRIX=1: the full run, as in CI, with PgBouncer, pgloader, nginx)
	@sh tests/tools/need-openssl.sh
	@sh tests/tools/need-python.sh
ifeq ($(MATRIX),1)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-matrix.sh
	@sh tests/tools/need-bench.sh
endif
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh

fmt: ## format the code
	@sh tests/tools/need-component.sh rustfmt
	$(CARGO) fmt

lint: lint-format lint-code lint-scripts lint-alerts lint-docs lint-dependencies ## check format, code, alerts, docs and dependencies

build: ## build the service without running it
	@sh tests/tools/need-openssl.sh
	$(CARGO) build --locked

demo: ## start a shop, the service and an ERP, to follow an order by hand (needs Node.js 26, Python 3.11)
	@sh tests/tools/need-tryton.sh
	@sh tests/tools/need-shop.sh
	@$(CARGO) test --locked --quiet --test demo

help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z-]+:.*## / { printf "  make %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Generated files and documentation

openapi: ## regenerate openapi/openapi.json from the code
	$(CARGO) run --locked --quiet -- openapi > openapi/openapi.json.new
	mv openapi/openapi.json.new openapi/openapi.json

settings: ## regenerate .env.example from src/config/mod.rs
	$(CARGO) run --locked --quiet -- settings > .env.example.new
	mv .env.example.new .env.example

schema: ## regenerate docs/schema.sql from the migrations (needs PostgreSQL's server programs; compiles nothing)
	@sh tests/tools/write-schema.sh

docs: ## build the documentation site into target/site/book, and check its links (installs mdBook and lychee in target/; needs Python 3, npm)
	@CARGO="$(CARGO)" sh tests/tools/need-mdbook.sh
	python3 -B docs/site/collect.py $(TARGET)/site $(TARGET)/tools/mermaid/mermaid.min.js
	PATH="$(TARGET)/tools/bin:$$PATH" mdbook build $(TARGET)/site
	PATH="$(TARGET)/tools/bin:$$PATH" lychee --offline --include-fragments --no-progress --exclude-path 404.html '$(TARGET)/site/book/**/*.html'

##@ Tests against real systems

test-desk: ## run the browser tests of the operator UI (installs Chromium, and an OpenID provider in target/; needs Node.js 26)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-chromium.sh
	@sh tests/tools/need-identity-provider.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- desk::

test-citus: ## run the PostgreSQL tests on a Citus coordinator and two workers (needs the Citus extension; option: ONLY="books:: inbox::")
	@sh tests/tools/need-python.sh
	@sh tests/tools/need-matrix.sh
	@CARGO="$(CARGO)" sh tests/tools/test-citus.sh $(ONLY)

test-erp: ## run the end-to-end tests against Tryton (set up in target/; needs Python 3.11)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-tryton.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- tryton::

test-shop: ## run the end-to-end tests from Vendure to Tryton and to the sample ERP (needs Node.js 26, Python 3.11)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-tryton.sh
	@sh tests/tools/need-shop.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- vendure::

test-odoo: ## run the end-to-end tests against Odoo 19 (set up in target/; installs wkhtmltopdf; needs Python 3.11; option: PACKAGE), or a running Odoo (ODOO_ADDRESS, ODOO_TEMPLATE)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-wkhtmltopdf.sh
	@[ -n "$(ODOO_ADDRESS)" ] || sh tests/tools/need-odoo.sh $(PACKAGE)
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- odoo::

test-odoo-short: ## book an invoice, a credit note and a payout in Odoo 19, with lost responses (set up like test-odoo)
	@sh tests/tools/need-postgres.sh
	@[ -n "$(ODOO_ADDRESS)" ] || sh tests/tools/need-odoo.sh $(PACKAGE)
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- odoo::invoicing::lost_responses::

test-clients: ## test the example clients in docs/clients (installs Python 3, PHP; needs Node.js 26)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-clients.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test e2e -- clients::

test-server: $(if $(PACKAGE),,package) ## run the deployment guide in a clean Debian container (needs root; option: PACKAGE)
	@sh tests/tools/need-debian.sh
	@sh tests/tools/test-server.sh $(PACKAGE)

##@ Simulation, chaos and fuzzing

simulate: ## simulate orders between a shop and an ERP (options: SEQUENCES=1000000, SEED=0)
	SEQUENCES=$(or $(SEQUENCES),1000000) SEED=$(or $(SEED),0) $(CARGO) test --locked --test simulation -- --nocapture --skip public_api

simulate-api: ## play simulated orders through the API, against the sample receivers (options: SEQUENCES=300, SEED=0)
	@sh tests/tools/need-python.sh
	SEQUENCES=$(or $(SEQUENCES),300) SEED=$(or $(SEED),0) $(CARGO) test --locked --test simulation -- --nocapture public_api

chaos: ## run the chaos tests and write docs/chaos-report.md (options: MINUTES=30, SEED)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-bench.sh all
	@sh tests/tools/need-python.sh
	$(CARGO) build --locked --release --bin order-service
	TEST_PROGRAM=$(abspath $(TARGET))/release/order-service \
		$(CARGO) test --locked --test chaos -- --minutes $(or $(MINUTES),30) $(if $(SEED),--seed $(SEED)) --report $(abspath docs/chaos-report.md)

test-breaks: ## check that the linearizability checker detects a deliberately broken database
	@sh tests/tools/need-postgres.sh
	@CARGO="$(CARGO)" sh tests/tools/run-tests.sh --test proofs -- --ignored history::

fuzz: ## fuzz the input parsers with libFuzzer (needs a C++ compiler; option: SECONDS=180)
	RUSTC_WORKSPACE_WRAPPER=tests/tools/with-coverage.sh $(CARGO) build --locked --features fuzz --example fuzz
	mkdir -p target/fuzz
	target/debug/examples/fuzz -max_total_time=$(or $(SECONDS),180) -artifact_prefix=target/fuzz/failed- -print_final_stats=1 \
		target/fuzz tests/payloads

fuzz-api: ## fuzz the running service from its OpenAPI spec (needs Python 3; option: FUZZ_DATABASE_URL)
	@CARGO="$(CARGO)" sh tests/tools/fuzz-api.sh

##@ Individual checks

lint-format: ## check that the code is formatted
	@sh tests/tools/need-component.sh rustfmt
	$(CARGO) fmt --check

lint-code: ## run clippy, with warnings as errors
	@sh tests/tools/need-component.sh clippy
	$(CARGO) clippy --locked --all-targets -- --deny warnings
	$(CARGO) clippy --locked --test e2e --test demo --test chaos -- --deny warnings

lint-scripts: ## lint and type-check the scripts (installs ShellCheck; needs Python 3, Node.js 26)
	@sh tests/tools/check-scripts.sh

lint-alerts: ## check and unit-test the Prometheus alerts (downloads promtool)
	@sh tests/tools/check-alerts.sh

lint-docs: ## check that rustdoc builds without warnings
	RUSTDOCFLAGS="--deny warnings" $(CARGO) doc --locked --no-deps --document-private-items

lint-dependencies: ## check for unused and vulnerable dependencies
	@CARGO="$(CARGO)" sh tests/tools/check-dependencies.sh

check-licences: ## lint-dependencies, plus licences and sources (builds cargo-deny once, in ten minutes)
	@CARGO="$(CARGO)" sh tests/tools/check-dependencies.sh licences

check-contract: ## lint the OpenAPI spec, and run clients that are generated from it (needs Node.js 26, Python 3)
	@sh tests/tools/check-contract.sh

##@ Benchmarks

bench: dist ## run the benchmarks and update docs/benchmarks.md (options: QUICK=1, ONLY=rates, ONLY=checks, ONLY=statements, ONLY=tenants, ONLY=day, SECONDS=10, AGAINST=binary)
	@sh tests/tools/need-peer.sh
	python3 -B tests/perf/bench.py $(if $(QUICK),--quick) $(if $(ONLY),--only $(ONLY)) $(if $(SECONDS),--seconds $(SECONDS)) $(if $(AGAINST),--against $(AGAINST))

bench-growth: dist ## benchmark large tables, the desk, retention and long polls (options: ROWS=100000, ONLY=desk)
	python3 -B tests/perf/growth.py $(if $(ROWS),--rows $(ROWS)) $(if $(ONLY),--only $(ONLY))

bench-wide: dist ## time every route, desk page and command at two sizes, on both databases (options: ORDERS=5000)
	python3 -B tests/perf/wide.py $(if $(ORDERS),--orders $(ORDERS))

bench-statement: dist ## benchmark the monthly statement for 100,000 orders among 1,000,000
	python3 -B tests/perf/monthly_statement.py

bench-stock: dist ## benchmark the rounds of stock and prices over 10,000 SKUs
	python3 -B tests/perf/stock.py

bench-idle: dist ## measure what 1,000 idle tenants cost PostgreSQL
	python3 -B tests/perf/idle.py

bench-odoo: ## measure what an order and a burst of invoices cost Odoo 19 (set up like test-odoo; options: ORDERS=40, INVOICES=500)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-odoo.sh $(PACKAGE)
	$(CARGO) test --locked --test e2e -- odoo::cost:: --ignored --nocapture --test-threads 1

# The build that is shipped, and the tools of the benchmarks.
dist:
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-bench.sh
	@sh tests/tools/need-wrk.sh
	$(CARGO) build --profile dist --locked --bin order-service

##@ Packaging

package: ## build the Debian package, into target/debian (builds cargo-deb once)
	@sh tests/tools/need-openssl.sh
	@CARGO="$(CARGO)" sh tests/tools/need-cargo-deb.sh
	$(CARGO) build --profile dist --locked --bin order-service
	rm -rf $(TARGET)/dist/share
	sh deploy/stage.sh $(TARGET)/dist/order-service $(TARGET)/dist/share
	gzip -9n $(TARGET)/dist/share/man/man1/*.1
	PATH="$${CARGO_TARGET_DIR:-target}/tools/bin:$$PATH" $(CARGO) deb --package order-service-server --no-build --locked --profile dist

archive: ## build the program with its manual, man pages and completions, into target/dist/order-service-*.tar.gz
	@sh tests/tools/need-openssl.sh
	$(CARGO) build --profile dist --locked --bin order-service
	rm -rf $(TARGET)/dist/archive
	sh deploy/stage.sh $(TARGET)/dist/order-service $(TARGET)/dist/archive/share
	mv $(TARGET)/dist/archive/share/zsh/vendor-completions $(TARGET)/dist/archive/share/zsh/site-functions
	mkdir $(TARGET)/dist/archive/bin
	cp $(TARGET)/dist/order-service $(TARGET)/dist/archive/bin/
	tar -czf $(TARGET)/dist/order-service-$$(rustc --print host-tuple).tar.gz -C $(TARGET)/dist/archive bin share

ABOUT = PATH="$(TARGET)/tools/bin:$$PATH" $(CARGO) about generate --locked --fail --config deploy/notices/about.toml deploy/notices/template.hbs
CYCLONEDX = PATH="$(TARGET)/tools/bin:$$PATH" $(CARGO) cyclonedx --format json --spec-version 1.5 --describe binaries

notices: ## write LICENSE-THIRD-PARTY.txt, which the package and the image then include (builds cargo-about once)
	@CARGO="$(CARGO)" sh tests/tools/need-cargo-tool.sh cargo-about 0.9.3 --features cli
	$(ABOUT) --manifest-path crates/server/Cargo.toml --output-file LICENSE-THIRD-PARTY.txt \
		--target x86_64-unknown-linux-gnu --target aarch64-unknown-linux-gnu
	cat deploy/notices/bundled.txt >> LICENSE-THIRD-PARTY.txt
	$(ABOUT) --manifest-path crates/idempotency-check/Cargo.toml --output-file crates/idempotency-check/LICENSE-THIRD-PARTY.txt \
		--target x86_64-unknown-linux-musl --target aarch64-apple-darwin --target x86_64-pc-windows-msvc

sbom: ## write a CycloneDX SBOM for each released program into target/sbom (builds cargo-cyclonedx once)
	@CARGO="$(CARGO)" sh tests/tools/need-cargo-tool.sh cargo-cyclonedx 0.5.10
	mkdir -p $(TARGET)/sbom
	$(CYCLONEDX) --target x86_64-unknown-linux-gnu
	mv crates/server/order-service_bin.cdx.json $(TARGET)/sbom/order-service.cdx.json
	$(CYCLONEDX) --target all
	mv crates/idempotency-check/idempotency-check_bin.cdx.json $(TARGET)/sbom/idempotency-check.cdx.json
	rm crates/*/*_bin.cdx.json examples/*/*_bin.cdx.json
