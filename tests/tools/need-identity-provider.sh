#!/bin/sh
# Installs the npm package oidc-provider, a certified OpenID provider, below target/, for the browser test of single sign-on.

set -eu
sh "$(dirname "$0")/need-node.sh"

home=${CARGO_TARGET_DIR:-target}/identity-provider

# The date fixes the versions of its dependencies. It is installed anew when this script changes.
if [ "$(cat "$home/stamp" 2>/dev/null)" != "$(cksum <"$0")" ]; then
    echo "installing an identity provider below $home, once" >&2
    rm -rf -- "$home"
    mkdir -p "$home"
    echo '{ "private": true, "engines": { "node": ">=26" } }' >"$home/package.json"
    if ! npm install --prefix "$home" --before 2027-01-07 --no-audit --no-fund --no-package-lock \
        --fetch-retry-mintimeout 1000 --fetch-retry-maxtimeout 5000 oidc-provider@9.17.0 >"$home/log" 2>&1; then
        echo "The identity provider could not be installed: $(grep -m 1 'npm error' "$home/log"). All of it: $home/log" >&2
        exit 1
    fi
    cksum <"$0" >"$home/stamp"
fi
