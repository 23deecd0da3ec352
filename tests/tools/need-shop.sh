#!/bin/sh
# Makes sure that a real shop is there for `make test-shop` and `make demo`: Vendure, from the npm registry, below the target
# directory. Vendure is GPL-3.0-or-later: it is installed for the tests, and nothing of it is part of this repository.

set -eu
sh "$(dirname "$0")/need-node.sh"

mkdir -p "${CARGO_TARGET_DIR:-target}"
home=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)/shop

# What the shop is made of, and the day whose versions all that it stands on have. It is installed anew when this script changes.
if [ "$(cat "$home/stamp" 2>/dev/null)" != "$(cksum <"$0")" ]; then
    echo "installing a shop below $home, once; it takes about a minute" >&2
    rm -rf -- "$home"
    mkdir -p "$home"
    echo '{ "private": true, "engines": { "node": ">=26" } }' >"$home/package.json"
    # The pauses are short, so that who has no network hears it soon.
    if ! npm install --prefix "$home" --before 2027-01-07 --no-audit --no-fund --no-package-lock \
        --fetch-retry-mintimeout 1000 --fetch-retry-maxtimeout 5000 \
        @vendure/core@3.9.1 sql.js@1.17.0 >"$home/log" 2>&1; then
        echo "The shop could not be installed from the npm registry: $(grep -m 1 'npm error' "$home/log"). All of it: $home/log" >&2
        exit 1
    fi
    cksum <"$0" >"$home/stamp"
fi
