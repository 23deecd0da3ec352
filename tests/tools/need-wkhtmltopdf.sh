#!/bin/sh
# Ensures that wkhtmltopdf is installed, with which Odoo makes the PDFs of the invoices that it mails.
#
# Debian and Ubuntu: installs it by apt-get when it may (as root, or by sudo without a password). Elsewhere it says what to install.

set -eu

# Runs a command as root; fails without passwordless sudo.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        sudo -n "$@"
    fi
}

if ! command -v wkhtmltopdf >/dev/null 2>&1 && command -v apt-get >/dev/null 2>&1 && as_root true 2>/dev/null; then
    echo "Installing wkhtmltopdf by apt-get, for the tests of Odoo's mails." >&2
    as_root apt-get update -q
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends wkhtmltopdf
fi

if ! command -v wkhtmltopdf >/dev/null 2>&1; then
    echo "The tests of Odoo's mails need wkhtmltopdf. Debian, Ubuntu: sudo apt-get install wkhtmltopdf." >&2
    exit 1
fi
