#!/bin/sh
# Makes sure that a clean Debian can be made and booted here: debootstrap makes its files, systemd-nspawn boots them in a
# container.
#
# Debian and Ubuntu: installs both by apt-get when it may. Elsewhere it says what to install, and fails.

set -eu

if [ "$(id -u)" != 0 ]; then
    echo "Booting the test container requires root: sudo make test-server" >&2
    exit 1
fi

found() {
    command -v debootstrap >/dev/null 2>&1 && command -v systemd-nspawn >/dev/null 2>&1
}

if ! found && command -v apt-get >/dev/null 2>&1; then
    echo "Installing debootstrap and systemd-container by apt-get, for the test of docs/deployment.md." >&2
    apt-get update -q
    env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends debootstrap systemd-container
fi

if ! found; then
    echo "The test of docs/deployment.md needs debootstrap and systemd-nspawn (Debian: apt-get install debootstrap systemd-container)." >&2
    exit 1
fi
