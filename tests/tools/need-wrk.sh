#!/bin/sh
# Ensures that wrk, the load generator of the benchmarks, is installed.
#
# On Debian and Ubuntu, this script installs the package if it may (see apt.sh). Elsewhere it says what to install.

set -eu
. "$(dirname "$0")/apt.sh"

if ! command -v wrk >/dev/null 2>&1; then
    try_to_install "the benchmarks" wrk
fi

if ! command -v wrk >/dev/null 2>&1; then
    echo "The benchmarks need wrk. Debian, Ubuntu: sudo apt-get install wrk. Fedora: sudo dnf install wrk." >&2
    exit 1
fi
