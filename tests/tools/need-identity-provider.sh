#!/bin/sh
# Installs the npm package oidc-provider, a certified OpenID provider, below target/, for the browser test of single sign-on.
#
# It needs Node.js 20 or later with npm. Debian and Ubuntu: installs them by apt-get when it may (as root, or by sudo without a
# password). Elsewhere it says what to install, and fails. It never skips.

set -eu

home=${CARGO_TARGET_DIR:-target}/identity-provider

as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        sudo -n "$@"
    fi
}

if ! command -v npm >/dev/null 2>&1 && command -v apt-get >/dev/null 2>&1 && as_root true 2>/dev/null; then
    echo "Installing nodejs and npm by apt-get, for the identity provider." >&2
    as_root apt-get update -q >&2
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends nodejs npm >&2
fi
if ! command -v npm >/dev/null 2>&1 || ! node -e 'process.exit(Number(parseInt(process.versions.node) < 20))'; then
    echo "The identity provider needs Node.js 20 or later with npm. Install them, and run it again." >&2
    exit 1
fi

# Version 8 is the last that supports Node.js 20. The date fixes the versions of its dependencies. It is installed anew when this
# script changes.
if [ "$(cat "$home/stamp" 2>/dev/null)" != "$(cksum <"$0")" ]; then
    echo "installing an identity provider below $home, once" >&2
    rm -rf -- "$home"
    mkdir -p "$home"
    echo '{ "private": true }' >"$home/package.json"
    if ! npm install --prefix "$home" --before 2026-12-17 --no-audit --no-fund --no-package-lock \
        --fetch-retry-mintimeout 1000 --fetch-retry-maxtimeout 5000 oidc-provider@8.8.1 >"$home/log" 2>&1; then
        echo "The identity provider could not be installed: $(grep -m 1 'npm error' "$home/log"). All of it: $home/log" >&2
        exit 1
    fi
    cksum <"$0" >"$home/stamp"
fi
