#!/bin/sh
# Sends an order to a running installation, retries it, and waits until the sandbox ERP has it. The
# order belongs to the tenant `smoke-test`, whose key expires in an hour. Needs curl.
#
# Arguments: the URL of the API, and the command that runs the installation's CLI:
#
#     sh tests/tools/smoke.sh http://127.0.0.1:8080 docker compose exec -T orders order-service

set -eu

url=${1:?name the URL of the API, and the command of the CLI}
shift

fail() {
    echo "$*" >&2
    exit 1
}

# The key goes through standard input, to keep it out of `ps`.
api() {
    echo "Authorization: Bearer $key" | curl --fail --silent --show-error --max-time 30 --header @- "$@"
}

send_order() {
    api "$url/v1/orders" --header "Idempotency-Key: $idempotency_key" --header 'Content-Type: application/json' \
        --data '{"customerId":"cus_123","items":[{"sku":"ABC","qty":2}],"currency":"EUR"}'
}

curl --fail --silent --retry 30 --retry-delay 1 --retry-all-errors --output /dev/null "$url/readyz" || fail "$url is not ready"
key=$("$@" key add --tenant smoke-test --client shop --scopes orders:read,orders:write --expires 1h)
"$@" erp set --tenant smoke-test --kind sandbox

idempotency_key=smoke-$(date +%s)-$$
accepted=$(send_order)
[ "$(send_order)" = "$accepted" ] || fail "the retry was not a replay of: $accepted"

path=$(echo "$accepted" | grep -o '/v1/operations/op_[0-9a-f]*')
for _ in $(seq 12); do
    operation=$(api "$url$path" --header 'Prefer: wait=5')
    case $operation in *'"state":"delivered"'*)
        echo "delivered: $operation"
        exit 0
        ;;
    esac
done
fail "the order was not delivered; is a relay running? $operation"
