#!/bin/sh
# Ensures that Chromium and chromedriver are installed, for the desk's browser tests.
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
    command -v chromedriver >/dev/null 2>&1
}

if ! found && command -v apt-get >/dev/null 2>&1 && as_root true 2>/dev/null; then
    echo "Installing chromium and chromium-driver by apt-get, for the tests of the desk." >&2
    as_root apt-get update -q
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends chromium chromium-driver
fi

if ! found; then
    cat >&2 <<'ADVICE'
The tests of the desk need Chromium and chromedriver of the same version.
  Debian, Ubuntu:  sudo apt-get install chromium chromium-driver
  Fedora:          sudo dnf install chromium chromedriver
  macOS:           brew install --cask chromium chromedriver
Install them, and run `make test-desk` again.
ADVICE
    exit 1
fi
