# The PostgreSQL tests on a real Citus cluster. Debian has no package of Citus, so .ci/run can't run them.
name: Citus

on:
  push:
    branches: [main]
  schedule:
    - cron: "23 3 * * 2"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  citus:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { citus: "13.2", postgres: 17 }
          - { citus: "14.0", postgres: 18 }
    container:
      image: rust:1.100-bookworm
      # Reaps the servers that the tests kill.
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
      - uses: Swatinem/rust-cache@v2
      # Adds the package repositories of Citus and of PostgreSQL.
      - run: curl --fail --silent --show-error https://install.citusdata.com/community/deb.sh --output /tmp/citus.sh && bash /tmp/citus.sh
      - run: apt-get install --yes postgresql-${{ matrix.postgres }}-citus-${{ matrix.citus }}
      - run: PATH=/usr/lib/postgresql/${{ matrix.postgres }}/bin:$PATH make test-citus
