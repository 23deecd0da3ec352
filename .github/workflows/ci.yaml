# The make targets of .ci/run, as parallel jobs, so that one run reports every failure.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  lint:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-latest
    timeout-minutes: 30
    # The make targets install Debian's packages, which they only do as root.
    container: rust:1.100-bookworm
    strategy:
      fail-fast: false
      matrix:
        # Together, these are `make lint`.
        target: [lint-format, lint-code, lint-scripts, lint-alerts, lint-docs, lint-dependencies]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        if: matrix.target == 'lint-scripts'
        with:
          node-version: 26
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.target }}
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-venv
      - run: make ${{ matrix.target }}

  test:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      # Reaps the servers that the tests kill.
      options: --init --shm-size=1g
    strategy:
      fail-fast: false
      matrix:
        target: [test MATRIX=1, test-breaks, test-clients, test-contract, test-desk, test-erp, test-shop]
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: Swatinem/rust-cache@v2
        with:
          # The jobs build the same dependencies, so one of them saves the cache for all.
          shared-key: test
          save-if: ${{ matrix.target == 'test MATRIX=1' }}
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-dev python3-venv
      - run: make ${{ matrix.target }}

  odoo:
    name: make test-odoo-short
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: test
          save-if: false
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-dev python3-venv
      # Odoo comes from Debian's unstable branch, which can withdraw or break the package on any
      # day. That alone must not stop a merge. Once Odoo starts, every failure counts.
      - id: start
        run: sh tests/tools/check-odoo-starts.sh
        continue-on-error: true
      - if: steps.start.outcome == 'success'
        run: make test-odoo-short
      - if: steps.start.outcome != 'success'
        run: echo "::warning title=test-odoo-short was skipped::Odoo couldn't be downloaded or started, so nothing was tested against it"
