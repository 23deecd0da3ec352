#!/bin/sh
# `make test-SUITE`: installs what a suite outside of `make test` needs, and runs it.
#
# Arguments: the suite, and optionally a part of the name of each test to run (ONLY). PACKAGE names a
# Debian package to use: Odoo's for `odoo`, and ours for `server`. ODOO_ADDRESS names a running Odoo.

set -eu

suite=$1
shift

need() {
    for tool in "$@"; do
        sh "tests/tools/need-$tool.sh"
    done
}

need_odoo() {
    [ -n "${ODOO_ADDRESS:-}" ] || sh tests/tools/need-odoo.sh ${PACKAGE:+"$PACKAGE"}
}

end_to_end() {
    sh tests/tools/run-tests.sh --test e2e -- "$@"
}

case $suite in
desk)
    need postgres chromium identity-provider
    end_to_end "${@:-desk::}"
    ;;
erp)
    need postgres tryton
    end_to_end "${@:-tryton::}"
    ;;
shop)
    need postgres tryton shop
    end_to_end "${@:-vendure::}"
    ;;
odoo)
    need postgres wkhtmltopdf
    need_odoo
    end_to_end "${@:-odoo::}"
    ;;
odoo-short)
    need postgres
    need_odoo
    end_to_end "${@:-odoo::invoicing::lost_responses::}"
    ;;
clients)
    need postgres clients
    end_to_end "${@:-clients::}"
    ;;
contract)
    sh tests/tools/check-contract.sh
    ;;
citus)
    need python matrix
    sh tests/tools/test-citus.sh "$@"
    ;;
server)
    need debian
    sh tests/tools/test-server.sh ${PACKAGE:+"$PACKAGE"}
    ;;
breaks)
    need postgres
    sh tests/tools/run-tests.sh --test proofs -- --ignored "${@:-history::}"
    ;;
*)
    echo "There is no test suite '$suite'. 'make help' lists the suites." >&2
    exit 2
    ;;
esac
