#!/bin/sh
# Looks for dependencies that nothing uses (cargo-machete) and for ones with a known vulnerability
# (cargo-audit). With the argument `licences`, it also applies .cargo/deny.toml (cargo-deny).
#
# A tool that isn't installed is built once, into the target directory. If it can't be built, this
# fails. Without access to the advisories, one line says so: advisories.yaml checks them every week.

set -eu

cargo=${CARGO:-cargo}
advisories=https://github.com/RustSec/advisory-db.git
PATH=${CARGO_TARGET_DIR:-target}/tools/bin:$PATH
export PATH

# A debug build without debug information is quick to make and quick enough to run.
need() {
    CARGO_PROFILE_DEV_DEBUG=false sh tests/tools/need-cargo-tool.sh "$1" "$2" --debug
}

# Runs a command for at most so many seconds, where the system has `timeout`.
limited() {
    seconds=$1
    shift
    if command -v timeout >/dev/null 2>&1; then
        timeout "$seconds" "$@"
    else
        "$@"
    fi
}

failed=0

need cargo-machete 0.10.1
"$cargo" machete || failed=1

if [ "${1:-}" = licences ]; then
    need cargo-deny 0.22.3
    "$cargo" deny --locked --log-level error check bans licenses sources || failed=1
fi

# Check first that the advisory database is reachable, to avoid a useless build.
if GIT_TERMINAL_PROMPT=0 limited 20 git ls-remote --exit-code "$advisories" HEAD >/dev/null 2>&1; then
    need cargo-audit 0.23.0
    "$cargo" audit || failed=1
else
    echo "vulnerable dependencies: NOT checked, $advisories cannot be reached from here"
fi

exit "$failed"
