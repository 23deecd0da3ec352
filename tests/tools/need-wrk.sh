#!/bin/sh
# Ensures that wrk, the load generator of the benchmarks, is installed.
#
# Debian and Ubuntu: installs it by apt-get when it may (as root, or by sudo without a password). Elsewhere it says what to install.

set -eu

# Runs a command as root; fails without passwordless sudo.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        sudo -n "$@"
    fi
}

if ! command -v wrk >/dev/null 2>&1 && command -v apt-get >/dev/null 2>&1 && as_root true 2>/dev/null; then
    echo "Installing wrk by apt-get, for the benchmarks." >&2
    as_root apt-get update -q
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends wrk
fi

if ! command -v wrk >/dev/null 2>&1; then
    echo "The benchmarks need wrk. Debian, Ubuntu: sudo apt-get install wrk. Fedora: sudo dnf install wrk." >&2
    exit 1
fi
