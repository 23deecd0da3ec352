#!/bin/sh
# Succeeds if Odoo can be downloaded and started on this machine. Otherwise .ci/run skips `make test-odoo-short`.
#
# This runs neither the service nor a test, so that a bug in one of them cannot cause that skip.

set -eu

sh "$(dirname "$0")/need-odoo.sh"

# Without a database, the server loads its libraries and its base modules, and stops.
# HOME keeps Odoo from reading the settings of the developer's own Odoo.
home=$(cd "${CARGO_TARGET_DIR:-target}/odoo" && pwd)
HOME="$home" PYTHONPATH="$home/package/usr/lib/python3/dist-packages" \
    "$home/venv/bin/python" -m odoo server --stop-after-init --no-http --log-level=error
