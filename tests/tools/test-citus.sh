#!/bin/sh
# Runs the PostgreSQL tests of tests/it on a real Citus cluster, which tests/support/src/citus.rs starts.
#
# Arguments select tests by a part of their name. It leaves out those in tests/it/not-on-citus.txt, and says why.

set -eu

exceptions=tests/it/not-on-citus.txt

if [ ! -e "$(pg_config --sharedir 2>/dev/null)/extension/citus.control" ]; then
    echo "Citus was not found. Install it, and put the pg_config of its PostgreSQL first on PATH." >&2
    echo "Its packages are at https://github.com/citusdata/citus#install-citus-locally" >&2
    exit 1
fi

# The names alone, because a filter can't select the tests that contain both `postgres` and an argument.
tests=$(${CARGO:-cargo} test --locked --quiet --test it -- --list "$@")
tests=$(echo "$tests" | sed -n '/postgres/s/: test$//p')

while read -r name reason; do
    case $name in '' | '#'*) continue ;; esac
    if echo "$tests" | grep -qF "$name"; then
        echo "Not on Citus: $name ($reason)"
        tests=$(echo "$tests" | grep -vF "$name" || true)
    elif [ $# = 0 ]; then
        echo "$exceptions lists $name, but no such test exists." >&2
        exit 1
    fi
done <"$exceptions"

if [ -z "$tests" ]; then
    echo "No test matches: $*" >&2
    exit 1
fi

# Each test keeps three servers busy, so there are fewer threads than in `make test`.
export CITUS=1 RUST_TEST_THREADS="${RUST_TEST_THREADS:-4}"
# shellcheck disable=SC2086 # Each name is an argument.
exec sh tests/tools/run-tests.sh --test it -- --include-ignored --exact $tests
