name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # .ci/run installs Debian's packages.
    container:
      image: rust:1.95-bookworm
      # Reaps the servers that the tests kill.
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: Swatinem/rust-cache@v2
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-dev python3-venv
      - run: .ci/run
