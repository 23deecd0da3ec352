#!/bin/sh
# Lints the Python in tests, docs and examples with ruff, as configured in tests/ruff.toml.
#
# ruff is installed once into the target directory. Where it cannot be, one line says so and the rest goes on.

set -eu

place=${CARGO_TARGET_DIR:-target}/tools/ruff-0.16.9
if [ ! -x "$place/bin/ruff" ]; then
    if ! { python3 -m venv "$place" && "$place/bin/pip" install --quiet --disable-pip-version-check ruff==0.16.9; }; then
        echo "Python: NOT checked, ruff could not be installed here"
        exit 0
    fi
fi
"$place/bin/ruff" check --no-cache --quiet --config tests/ruff.toml tests docs examples
if ! "$place/bin/ruff" format --no-cache --config tests/ruff.toml --check tests docs examples; then
    echo "To format them, run: $place/bin/ruff format --config tests/ruff.toml tests docs examples" >&2
    exit 1
fi
