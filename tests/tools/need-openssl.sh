#!/bin/sh
# Checks for the OpenSSL headers, before a first build that takes minutes. On macOS the build finds
# Homebrew's by itself.

set -eu

if [ "$(uname)" != Linux ] || [ -n "${OPENSSL_DIR:-}" ] || pkg-config --exists openssl 2>/dev/null; then
    exit 0
fi

cat >&2 <<'ADVICE'
TLS to PostgreSQL needs the OpenSSL headers and pkg-config.
  Debian, Ubuntu:  sudo apt-get install libssl-dev pkg-config
  Fedora:          sudo dnf install openssl-devel pkgconf
To run without TLS to PostgreSQL: cargo run --no-default-features -- serve
ADVICE
exit 1
