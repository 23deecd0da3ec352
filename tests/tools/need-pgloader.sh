#!/bin/sh
# Ensures that pgloader, sqlite3 and psql are installed, for the test of docs/guides/sqlite-to-postgresql.md.
#
# Debian and Ubuntu: installs them by apt-get when it may (as root, or by sudo without a password). Elsewhere it says what to install,
# and fails. It never skips.

set -eu

# Runs a command as root; fails without passwordless sudo.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        sudo -n "$@"
    fi
}

found() {
    for program in pgloader sqlite3 psql; do
        command -v "$program" >/dev/null 2>&1 || return 1
    done
}

if ! found && command -v apt-get >/dev/null 2>&1 && as_root true 2>/dev/null; then
    echo "Installing pgloader, sqlite3 and psql by apt-get, for the test of the move to PostgreSQL." >&2
    as_root apt-get update -q
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends pgloader sqlite3 postgresql-client
fi

if ! found; then
    cat >&2 <<'ADVICE'
The test of the move to PostgreSQL needs pgloader, sqlite3 and psql.
  Debian, Ubuntu:  sudo apt-get install pgloader sqlite3 postgresql-client
  Fedora:          sudo dnf install pgloader sqlite postgresql
  macOS:           brew install pgloader libpq
Install them, and run `make test` again.
ADVICE
    exit 1
fi
