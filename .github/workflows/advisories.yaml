# Checks Cargo.lock against the RustSec advisories every week, because an advisory can appear
# without any commit. Accepted advisories are listed in .cargo/audit.toml.
name: Advisories

on:
  schedule:
    - cron: "41 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: cargo install --locked cargo-audit --version 0.22.2
      # Unlike `make lint-dependencies`, this fails if the advisories can't be fetched.
      - run: cargo audit
