#!/bin/sh
# Fails unless Node.js 26 or later and npm are installed. It installs nothing, because the stable
# releases of Debian and Ubuntu package an older Node.js.

set -eu

found=$(node --version 2>/dev/null) || found=v0
major=${found%%.*}

if [ "${major#v}" -lt 26 ] || ! command -v npm >/dev/null 2>&1; then
    echo "This needs Node.js 26 or later with npm. Install it from https://nodejs.org/en/download" >&2
    exit 1
fi
