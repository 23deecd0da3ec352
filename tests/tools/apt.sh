# shellcheck shell=sh
# How the scripts `need-*.sh` install Debian's and Ubuntu's packages. They read this file with `.`.

# Runs a command as root; fails without passwordless sudo.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        sudo -n "$@"
    fi
}

# Installs packages, for example: try_to_install "the benchmarks" wrk
#
# Does nothing without apt-get or the right to use it. The caller then says what to install by hand.
# All output goes to standard error, because some callers print a path on standard output.
try_to_install() {
    purpose=$1
    shift
    if ! command -v apt-get >/dev/null 2>&1 || ! as_root true 2>/dev/null; then
        return 0
    fi

    echo "Installing $* by apt-get, for $purpose." >&2
    as_root apt-get update -q >&2
    # The tests start their own servers. In a container, run level 1 keeps a package from starting another.
    as_root env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -q -y --no-install-recommends "$@" >&2
}
