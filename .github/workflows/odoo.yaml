# All tests against a real Odoo. They are too slow for every push, so .ci/run has only a short run.
# Debian's package of Odoo changes, so they run weekly.
name: Odoo

on:
  schedule:
    - cron: "23 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  odoo:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    container:
      image: rust:1.100-bookworm
      # Reaps the servers that the tests kill.
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
      - uses: Swatinem/rust-cache@v2
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-dev python3-venv wkhtmltopdf
      - run: make test-odoo
