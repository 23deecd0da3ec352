#!/bin/sh
# Checks openapi/openapi.json with tools that are not ours. Redocly lints it. openapi-typescript,
# @hey-api/openapi-ts and openapi-python-client generate clients from it with their defaults, and each
# client works on an order in a service with the sandbox ERP. The tools are installed under target/.
#
# PROGRAM names a service that is already built.

set -eu

PYTHON_GENERATOR_VERSION=0.29.1

root=$(pwd)
tools=$root/target/test-contract
bin=$tools/node_modules/.bin
clients=$root/tests/tools/generated-clients
document=$root/openapi/openapi.json
program=${PROGRAM:-$root/target/debug/order-service}

sh "$(dirname "$0")/need-node.sh"

place=$(mktemp -d)
service=

stop() {
    if [ -n "$service" ]; then
        kill "$service" 2>/dev/null || true
        wait "$service" 2>/dev/null || true
    fi
}
trap 'stop; rm -rf -- "$place"' EXIT
trap 'exit 130' INT TERM

install_tools() {
    mkdir -p "$tools"
    # openapi-typescript supports no TypeScript after version 5.
    cat >"$tools/package.json" <<'PACKAGE'
{
  "private": true,
  "engines": { "node": ">=26" },
  "type": "module",
  "dependencies": {
    "@hey-api/openapi-ts": "0.99.0",
    "@redocly/cli": "2.98.0",
    "openapi-fetch": "0.17.0",
    "openapi-typescript": "7.13.0",
    "typescript": "5.9.3"
  }
}
PACKAGE
    npm install --prefix "$tools" --no-audit --no-fund --silent

    python3 -m venv "$tools/venv"
    "$tools/venv/bin/pip" install --quiet --disable-pip-version-check "openapi-python-client==$PYTHON_GENERATOR_VERSION"
}

generate_clients() {
    "$bin/openapi-typescript" "$document" --output "$tools/contract.d.ts"
    cp "$clients/client.mts" "$clients/hey-api.mts" "$tools/"

    # The generator reads the module format of its imports from this file.
    cat >"$tools/tsconfig.json" <<'CONFIG'
{
  "compilerOptions": { "strict": true, "target": "es2022", "module": "nodenext", "lib": ["es2022", "dom", "dom.iterable"], "types": [] },
  "files": ["client.mts", "hey-api.mts"]
}
CONFIG
    (cd "$tools" && "$bin/openapi-ts" --input "$document" --output hey-api --silent)
    "$bin/tsc" --project "$tools"

    # The generator formats its output with the ruff that it has brought along.
    PATH="$tools/venv/bin:$PATH" openapi-python-client generate --path "$document" --meta none \
        --output-path "$place/order_client" --fail-on-warning
}

# Where the service listens, once it says so.
address() {
    tries=0
    while ! grep -q 'serving http://' "$place/service.log"; do
        tries=$((tries + 1))
        if [ "$tries" -gt 600 ] || ! kill -0 "$service" 2>/dev/null; then
            cat "$place/service.log" >&2
            return 1
        fi
        sleep 0.1
    done
    sed -n 's/.*serving \(http:[^,]*\),.*/\1/p' "$place/service.log" | head -n 1
}

# Runs a client under a tenant of its own, so that each can create the same order.
run_client() {
    tenant=$1
    shift

    api_key=$("$program" key add --tenant "$tenant" --client shop \
        --scopes orders:read,orders:write,payments:read,payments:write)
    "$program" erp set --tenant "$tenant" --kind sandbox
    URL=$url KEY=$api_key "$@"
}

if [ -z "${PROGRAM:-}" ]; then
    # Builds the program as the tests do. `cargo build` would compile the dependencies again.
    ${CARGO:-cargo} test --locked --quiet --test e2e --no-run
fi
install_tools
REDOCLY_TELEMETRY=off "$bin/redocly" lint --config openapi/redocly.yaml "$document"
generate_clients

# The directory has no .env, so no setting of a developer reaches the service.
cd "$place"
export DATABASE_URL="sqlite://$place/orders.db" ORDERS_BIND=127.0.0.1:0 ORDERS_METRICS_BIND='' ORDERS_DEMO=off
"$program" migrate >"$place/migrate.log"
: >"$place/service.log"
RUST_LOG=warn,order_service=info "$program" serve >>"$place/service.log" 2>&1 &
service=$!
url=$(address)

run_client typescript node "$tools/client.mjs"
run_client hey-api node "$tools/hey-api.mjs"
run_client python env PYTHONPATH="$place" "$tools/venv/bin/python" "$clients/client.py"
