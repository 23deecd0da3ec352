#!/bin/sh
# Makes sure that a real Odoo 19 is there for `make test-odoo`: Debian's package, unpacked below the target directory (1.2 GB), and
# its libraries from PyPI. Nothing is installed, and the machine's own lists of packages stay as they are.
#
# Only Debian's unstable branch has the package. On Debian it comes from the machine's mirror, and apt checks its signature.
# Elsewhere download odoo-19 yourself, and name the file as the argument. It needs Python 3.11 or newer with its module venv, and dpkg-deb.

set -eu

here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "${CARGO_TARGET_DIR:-target}"
home=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)/odoo
package=${1:-}

# What the ERP is made of. It is built anew when any of it has changed.
stamp() {
    python3 --version
    cat "$0" "$here/odoo/requirements.txt" ${package:+"$package"} | cksum
    echo "$home"
}

download() {
    # shellcheck disable=SC2016 # apt fills it in
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' 2>/dev/null | head -n 1)
    if [ -z "$mirror" ]; then
        echo "No mirror of Debian is known here. Run apt-get update, or download Debian's odoo-19: make test-odoo PACKAGE=FILE" >&2
        exit 1
    fi
    mkdir -p "$home/apt/lists/partial"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror unstable main" >"$home/apt/sources.list"
    set -- -qq -o Dir::Etc::sourcelist="$home/apt/sources.list" -o Dir::Etc::sourceparts=- -o Dir::State::lists="$home/apt/lists" \
        -o Dir::Cache="$home/apt" -o APT::Sandbox::User="$(id -un)"
    apt-get "$@" --error-on=any update
    (cd "$home/apt" && apt-get "$@" download odoo-19)
}

if [ "$(cat "$home/stamp" 2>/dev/null)" = "$(stamp)" ]; then
    exit 0
fi
echo "setting up Odoo below $home, once; it takes about two minutes" >&2
rm -rf -- "$home"
python3 -m venv "$home/venv"
"$home/venv/bin/pip" install --disable-pip-version-check --no-input --quiet --requirement "$here/odoo/requirements.txt"
[ -n "$package" ] || download
dpkg-deb --extract "${package:-$(echo "$home"/apt/odoo-19_*.deb)}" "$home/package"
rm -rf -- "$home/apt"
# Written last: a build without it is no build.
stamp >"$home/stamp"
