#!/bin/sh
# `make bench`: installs what a benchmark needs, builds the program as it's shipped, and runs the benchmark.
#
# Arguments: the benchmark (docs/benchmarks.md), which may be empty, and the options of its script.
# If TEST_PROGRAM names a binary, that is measured and nothing is built.

set -eu

cargo=${CARGO:-cargo}
benchmark=$1
shift

measure() {
    script=$1
    shift

    sh tests/tools/need-postgres.sh
    sh tests/tools/need-bench.sh
    sh tests/tools/need-wrk.sh
    [ -n "${TEST_PROGRAM:-}" ] || $cargo build --profile dist --locked --bin order-service
    python3 -B "tests/perf/$script" "$@"
}

case $benchmark in
'' | rates | peer)
    sh tests/tools/need-peer.sh
    measure bench.py --only "$benchmark" "$@"
    ;;
day | day-slow | day-instant | statements | checks | tenants | against | orders | orders-1 | orders-16 | orders-64 | \
    replays | polls | sqlite | backlog)
    measure bench.py --only "$benchmark" "$@"
    ;;
wide | growth | idle | stock)
    measure "$benchmark.py" "$@"
    ;;
desk)
    measure growth.py --only desk "$@"
    ;;
month)
    measure monthly_statement.py "$@"
    ;;
odoo)
    sh tests/tools/need-postgres.sh
    sh tests/tools/need-odoo.sh ${PACKAGE:+"$PACKAGE"}
    $cargo test --locked --test e2e -- odoo::cost:: --ignored --nocapture --test-threads 1
    ;;
*)
    echo "There is no benchmark '$benchmark'. docs/benchmarks.md lists them." >&2
    exit 2
    ;;
esac
