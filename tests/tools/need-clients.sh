#!/bin/sh
# Makes sure that the clients of docs/clients can run: Python 3, Node.js, PHP 8.1 with SQLite. Type-checks the one in
# TypeScript, with a compiler that npm installs below target/.
#
# Debian and Ubuntu: installs Python and PHP by apt-get when run as root.
# Otherwise it says what to install.

set -eu
. "$(dirname "$0")/apt.sh"
sh "$(dirname "$0")/need-node.sh"

missing() {
    command -v python3 >/dev/null 2>&1 || echo python3
    command -v php >/dev/null 2>&1 || echo php-cli
    php -m 2>/dev/null | grep -q pdo_sqlite || echo php-sqlite3
}

packages=$(missing)
if [ -n "$packages" ]; then
    # shellcheck disable=SC2086 # each package is a word
    try_to_install "the clients" $packages
fi
packages=$(missing)
if [ -n "$packages" ]; then
    echo "The tests of the clients need more programs. Debian, Ubuntu: sudo apt-get install" $packages >&2
    exit 1
fi

tools=target/clients
mkdir -p "$tools"
cat >"$tools/package.json" <<'PACKAGE'
{ "private": true, "engines": { "node": ">=26" }, "dependencies": { "typescript": "7.1.2", "@types/node": "26.6.13" } }
PACKAGE
npm install --prefix "$tools" --no-audit --no-fund --silent
"$tools/node_modules/.bin/tsc" --noEmit --strict --erasableSyntaxOnly --module nodenext --target esnext --lib esnext --types node \
    --typeRoots "$tools/node_modules/@types" docs/clients/order-client.mts
