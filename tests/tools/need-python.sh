#!/bin/sh
# Ensures that Python 3 is installed. The tests run the sample receivers of docs/clients with it.
#
# Debian and Ubuntu: installs it by apt-get when it may (as root, or by sudo without a password).
# Elsewhere it says what to install.

set -eu

has_python() {
    python3 -c 'import sqlite3, sys; sys.exit(sys.version_info < (3, 9))' 2>/dev/null
}

# Runs a command as root; fails without passwordless sudo.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        sudo -n "$@"
    fi
}

if ! has_python && command -v apt-get >/dev/null 2>&1 && as_root true 2>/dev/null; then
    echo "Installing python3 by apt-get, for the sample receivers." >&2
    as_root apt-get update -q
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends python3
fi

if ! has_python; then
    echo "The tests need Python 3.9 or later, with its module sqlite3. Install it, and run them again." >&2
    exit 1
fi
