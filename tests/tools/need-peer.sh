#!/bin/sh
# Ensures that the benchmarks' peer can run: Node.js, Redis, and its packages in the target directory.
#
# On Debian and Ubuntu, this script installs Redis if it may (see apt.sh). Elsewhere it says what to install.

set -eu
# shellcheck source=tests/tools/apt.sh
. "$(dirname "$0")/apt.sh"
sh "$(dirname "$0")/need-node.sh"

command -v redis-server >/dev/null 2>&1 || try_to_install "the benchmarks' peer" redis-server
if ! command -v redis-server >/dev/null 2>&1; then
    echo "The benchmarks' peer needs Redis. Debian, Ubuntu: sudo apt-get install redis-server" >&2
    exit 1
fi

peer=${CARGO_TARGET_DIR:-target}/tools/peer
mkdir -p "$peer"
if [ "$(cat "$peer/stamp" 2>/dev/null)" != "$(cksum <"$0")" ]; then
    echo '{ "private": true, "engines": { "node": ">=26" } }' >"$peer/package.json"
    npm install --prefix "$peer" --no-audit --no-fund --loglevel error --ignore-scripts \
        fastify@5.12.10 pg@8.23.1 @node-idempotency/core@1.0.11 @node-idempotency/storage-adapter-redis@1.0.2
    cksum <"$0" >"$peer/stamp"
fi

# Node.js looks for packages next to the script.
cp "$(dirname "$0")/../perf/peer/server.mjs" "$peer"
