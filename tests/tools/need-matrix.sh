#!/bin/sh
# Ensures that the programs are installed that only a few tests need, and that the full run may not leave out: PgBouncer,
# pgloader with sqlite3 and psql, curl, openssl and ps.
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
    for program in pgbouncer pgloader sqlite3 psql curl openssl ps; do
        command -v "$program" >/dev/null 2>&1 || return 1
    done
}

if ! found && command -v apt-get >/dev/null 2>&1 && as_root true 2>/dev/null; then
    echo "Installing PgBouncer, pgloader and a few tools by apt-get, for the full run of the tests." >&2
    as_root apt-get update -q
    # The tests start their own PgBouncer. In a container, run level 1 keeps the installation from starting another one.
    as_root env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -q -y --no-install-recommends \
        pgbouncer pgloader sqlite3 postgresql-client curl openssl procps
fi

if ! found; then
    cat >&2 <<'ADVICE'
The full run needs pgbouncer, pgloader, sqlite3, psql, curl, openssl and ps in PATH.
  Debian, Ubuntu:  sudo apt-get install pgbouncer pgloader sqlite3 postgresql-client curl openssl procps
  Fedora:          sudo dnf install pgbouncer pgloader sqlite postgresql curl openssl procps-ng
  macOS:           brew install pgbouncer pgloader libpq
Install them, and run `make test MATRIX=1` again.
ADVICE
    exit 1
fi
