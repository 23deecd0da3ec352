#!/bin/sh
# Ensures that wkhtmltopdf is installed, with which Odoo makes the PDFs of the invoices that it mails.
#
# On Debian and Ubuntu, this script installs the package if it may (see apt.sh). Elsewhere it says what to install.

set -eu
. "$(dirname "$0")/apt.sh"

if ! command -v wkhtmltopdf >/dev/null 2>&1; then
    try_to_install "the tests of Odoo's mails" wkhtmltopdf
fi

if ! command -v wkhtmltopdf >/dev/null 2>&1; then
    echo "The tests of Odoo's mails need wkhtmltopdf. Debian, Ubuntu: sudo apt-get install wkhtmltopdf." >&2
    exit 1
fi
