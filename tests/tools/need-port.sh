#!/bin/sh
# Checks that the port of `make run` is free, before a first build that takes minutes.

set -eu

address=${ORDERS_BIND:-$(sed -n 's/^ORDERS_BIND=//p' .env 2>/dev/null || true)}
address=${address:-127.0.0.1:8080}

status=0
curl --silent --noproxy '*' --max-time 2 --output /dev/null "http://$address/" 2>/dev/null || status=$?
case $status in
0 | 1 | 28 | 52 | 56) # a response, or a connection without one
    echo "$address is already in use. Free it, or choose another port: ORDERS_BIND=127.0.0.1:8081 make run" >&2
    exit 1
    ;;
esac
