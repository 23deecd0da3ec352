#!/bin/sh
# Makes sure that the tools of `make docs` are there: mdBook builds the site, lychee checks its
# links, and Mermaid draws its diagrams in the reader's browser.
#
# A program that is not installed goes into the target directory: from conda-forge if micromamba is
# there, and otherwise built by Cargo, which takes several minutes. Mermaid comes from npm.

set -eu

tools=${CARGO_TARGET_DIR:-target}/tools
mkdir -p "$tools"
tools=$(cd "$tools" && pwd)
PATH=$tools/bin:$PATH

need() {
    if command -v "$1" >/dev/null 2>&1; then
        return 0
    fi

    echo "installing $1 $2, once" >&2
    if command -v micromamba >/dev/null 2>&1; then
        micromamba create --quiet --yes --prefix "$tools/$1" --channel conda-forge "$1=$2" >&2
        mkdir -p "$tools/bin"
        ln -sf "../$1/bin/$1" "$tools/bin/$1"
    else
        "${CARGO:-cargo}" install --quiet --locked --root "$tools" --target-dir "$tools/build" "$1" --version "$2"
    fi
}

need mdbook 0.5.2
need lychee 0.23.0

mermaid=13.0.0
if ! [ -f "$tools/mermaid/mermaid-$mermaid.tgz" ]; then
    sh "$(dirname "$0")/need-node.sh"
    mkdir -p "$tools/mermaid"
    (cd "$tools/mermaid" && npm pack --silent "mermaid@$mermaid" >/dev/null)
fi
tar -xzf "$tools/mermaid/mermaid-$mermaid.tgz" -C "$tools/mermaid" --strip-components 2 package/dist/mermaid.min.js
