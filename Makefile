# `make help` prints the lines that begin with `##`. Keep them within 24 lines of 80 columns.
#
# Building needs Rust, a C compiler and the OpenSSL headers. The tests also need Python 3, and use
# PostgreSQL 13 or later if it's installed (docs/testing.md). Targets that install packages use
# apt-get, and only as root. For other users they print the command.

export CARGO ?= cargo
TARGET := $(or $(CARGO_TARGET_DIR),target)

# Debian installs nginx and PgBouncer there, and leaves that directory out of an ordinary user's PATH.
export PATH := $(PATH):/usr/sbin

LINTS := lint-format lint-code lint-scripts lint-alerts lint-docs lint-dependencies

.PHONY: help run example demo fmt lint $(LINTS) lint-licences openapi settings schema docs test simulate chaos fuzz bench package archive notices sbom

help:
	@sed -n 's/^## //p' $(MAKEFILE_LIST)

## make run         serve on http://127.0.0.1:8080, with a SQLite database
run:
	@sh tests/tools/need-openssl.sh
	@sh tests/tools/need-port.sh
	$(CARGO) run --locked -- serve

## make example     serve examples/minimal on port 8100 (DATABASE=postgres://...)
example:
	@sh tests/tools/need-openssl.sh
	$(CARGO) run --locked --bin minimal -- 127.0.0.1:8100 '$(or $(DATABASE),$(TARGET)/example.db)'

## make demo        start a shop, the service and an ERP, to follow an order
# Needs Node.js 26 and Python 3.11.
demo:
	@sh tests/tools/need-tryton.sh
	@sh tests/tools/need-shop.sh
	@$(CARGO) test --locked --quiet --test demo

## make test        run the tests (MATRIX=1: the full run, as in CI)
test:
	@sh tests/tools/need-openssl.sh
	@sh tests/tools/need-python.sh
ifeq ($(MATRIX),1)
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-matrix.sh
	@sh tests/tools/need-bench.sh
endif
	@sh tests/tools/run-tests.sh

## make test-SUITE  run a further suite (docs/testing.md): desk, erp, shop, odoo,
##                  odoo-short, citus, clients, contract, server or breaks
test-%:
	@sh tests/tools/test-suite.sh $* $(ONLY)

test-server: $(if $(PACKAGE),,package)

## make simulate    simulate orders (SEQUENCES, SEED; ONLY=api: through the API)
simulate:
ifeq ($(ONLY),api)
	@sh tests/tools/need-python.sh
	SEQUENCES=$(or $(SEQUENCES),300) SEED=$(or $(SEED),0) $(CARGO) test --locked --test simulation -- --nocapture public_api
else
	SEQUENCES=$(or $(SEQUENCES),1000000) SEED=$(or $(SEED),0) $(CARGO) test --locked --release --test simulation -- --nocapture --skip public_api
endif

## make chaos       inject failures, and write the report (MINUTES=30, SEED)
chaos:
	@sh tests/tools/need-postgres.sh
	@sh tests/tools/need-bench.sh all
	@sh tests/tools/need-python.sh
	$(CARGO) build --locked --release --bin order-service
	TEST_PROGRAM=$(abspath $(TARGET))/release/order-service \
		$(CARGO) test --locked --test chaos -- --minutes $(or $(MINUTES),30) $(if $(SEED),--seed $(SEED)) --report $(abspath docs/chaos-report.md)

## make fuzz        fuzz the parsers (SECONDS=180), or the API (ONLY=api)
# The parsers need a C++ compiler. The API needs Python 3, and can use FUZZ_DATABASE_URL.
fuzz:
ifeq ($(ONLY),api)
	@sh tests/tools/fuzz-api.sh
else
	RUSTC_WORKSPACE_WRAPPER=tests/tools/with-coverage.sh $(CARGO) build --locked --features fuzz --example fuzz
	mkdir -p target/fuzz
	target/debug/examples/fuzz -max_total_time=$(or $(SECONDS),180) -artifact_prefix=target/fuzz/failed- -print_final_stats=1 \
		target/fuzz tests/payloads
endif

## make bench       run the benchmarks of docs/benchmarks.md (ONLY, ARGS)
bench:
	@sh tests/perf/run.sh '$(ONLY)' $(ARGS)

## make fmt         format the code
fmt:
	@sh tests/tools/need-component.sh rustfmt
	$(CARGO) fmt

## make lint        run lint-format, lint-code, lint-scripts, lint-alerts,
##                  lint-docs and lint-dependencies (lint-licences adds licences)
lint: $(LINTS)

lint-format:
	@sh tests/tools/need-component.sh rustfmt
	$(CARGO) fmt --check

lint-code:
	@sh tests/tools/need-component.sh clippy
	$(CARGO) clippy --locked --all-targets -- --deny warnings
	$(CARGO) clippy --locked --test e2e --test demo --test chaos -- --deny warnings

# Installs ShellCheck, and needs Python 3 and Node.js 26.
lint-scripts:
	@sh tests/tools/check-scripts.sh

# Checks and unit-tests the Prometheus alerts.
lint-alerts:
	@sh tests/tools/check-alerts.sh

lint-docs:
	RUSTDOCFLAGS="--deny warnings" $(CARGO) doc --locked --no-deps --document-private-items

# Finds unused and vulnerable dependencies.
lint-dependencies:
	@sh tests/tools/check-dependencies.sh

# Also checks licences and sources. It isn't part of `lint`, because building cargo-deny takes ten minutes.
lint-licences:
	@sh tests/tools/check-dependencies.sh licences

## make openapi     regenerate openapi/openapi.json from the code
openapi:
	$(CARGO) run --locked --quiet -- openapi > openapi/openapi.json.new
	mv openapi/openapi.json.new openapi/openapi.json

## make settings    regenerate .env.example from src/config/mod.rs
settings:
	$(CARGO) run --locked --quiet -- settings > .env.example.new
	mv .env.example.new .env.example

## make schema      regenerate docs/schema.sql from the migrations
# Needs PostgreSQL's server programs, and compiles nothing.
schema:
	@sh tests/tools/write-schema.sh

## make docs        build the manual into target/site/book, and check its links
# Installs mdBook and lychee in target/, and needs Python 3 and npm.
docs:
	@sh tests/tools/need-mdbook.sh
	python3 -B docs/site/collect.py $(TARGET)/site $(TARGET)/tools/mermaid/mermaid.min.js
	PATH="$(TARGET)/tools/bin:$$PATH" mdbook build $(TARGET)/site
	PATH="$(TARGET)/tools/bin:$$PATH" lychee --offline --include-fragments --no-progress --exclude-path 404.html '$(TARGET)/site/book/**/*.html'

## make package     build the Debian package, into target/debian
package:
	@sh tests/tools/need-openssl.sh
	@sh tests/tools/need-cargo-deb.sh
	$(CARGO) build --profile dist --locked --bin order-service
	rm -rf $(TARGET)/dist/share
	sh deploy/stage.sh $(TARGET)/dist/order-service $(TARGET)/dist/share
	gzip -9n $(TARGET)/dist/share/man/man1/*.1
	PATH="$${CARGO_TARGET_DIR:-target}/tools/bin:$$PATH" $(CARGO) deb --package order-service-server --no-build --locked --profile dist

## make archive     pack the program and its manual, into target/dist
archive:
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

## make notices     write LICENSE-THIRD-PARTY.txt for the package and the image
notices:
	@sh tests/tools/need-cargo-tool.sh cargo-about 0.9.3 --features cli
	$(ABOUT) --manifest-path crates/server/Cargo.toml --output-file LICENSE-THIRD-PARTY.txt \
		--target x86_64-unknown-linux-gnu --target aarch64-unknown-linux-gnu
	cat deploy/notices/bundled.txt >> LICENSE-THIRD-PARTY.txt
	$(ABOUT) --manifest-path crates/idempotency-check/Cargo.toml --output-file crates/idempotency-check/LICENSE-THIRD-PARTY.txt \
		--target x86_64-unknown-linux-musl --target aarch64-apple-darwin --target x86_64-pc-windows-msvc

## make sbom        write a CycloneDX SBOM for each program, into target/sbom
sbom:
	@sh tests/tools/need-cargo-tool.sh cargo-cyclonedx 0.5.10
	mkdir -p $(TARGET)/sbom
	$(CYCLONEDX) --target x86_64-unknown-linux-gnu
	mv crates/server/order-service_bin.cdx.json $(TARGET)/sbom/order-service.cdx.json
	$(CYCLONEDX) --target all
	mv crates/idempotency-check/idempotency-check_bin.cdx.json $(TARGET)/sbom/idempotency-check.cdx.json
	rm crates/*/*_bin.cdx.json examples/*/*_bin.cdx.json
