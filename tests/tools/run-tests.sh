#!/bin/sh
# Runs tests with a progress count, and ends with a list of the failures. A failing test binary does not stop the others.
#
# Without arguments: all tests, with those of the ERPNext adapter, the documentation tests and the short mix of chaos
# tests beside them. Unless MATRIX=1, tests whose names contain `_in_matrix` are skipped, and those that lack a program
# such as PostgreSQL are left out. Arguments are passed on to `cargo test`, such as `--test e2e -- desk::` or a name
# filter; a missing program is then a failure.

set -eu

cargo=${CARGO:-cargo}
home=$(mktemp -d)
trap 'rm -rf -- "$home"' EXIT
: >"$home/failed"
: >"$home/left-out"
unset TEST_LEFT_OUT

# Many tests wait for a timeout, a lease or a restart, so one thread per core leaves the cores idle. End-to-end tests
# each start an ERP or a browser, and keep the default.
case " $* " in
*" e2e "*) ;;
*)
    threads=$(($(getconf _NPROCESSORS_ONLN) * 3))
    # Each test holds several of the shared PostgreSQL server's 300 connections.
    export RUST_TEST_THREADS="${RUST_TEST_THREADS:-$((threads < 12 ? threads : 12))}"
    # Each test creates and removes a database, which is cheaper in memory. Containers often have too little of it there.
    free_kib=$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { print $4 }')
    if [ "${free_kib:-0}" -gt 4000000 ]; then
        export TMPDIR="${TMPDIR:-/dev/shm}"
    fi
    ;;
esac

$cargo test --locked --no-run "$@"

# The chaos tests mostly wait, and rustdoc uses one core.
run_beside() { :; }
if [ $# = 0 ]; then
    $cargo test --locked --no-run --test chaos
    run_beside() {
        (cd examples/erpnext && python3 -B -m unittest --quiet) || echo "the ERPNext adapter's tests" >>"$home/failed"
        $cargo test --locked --no-fail-fast --doc || echo "the documentation tests" >>"$home/failed"
        $cargo test --locked --quiet --test chaos -- --short || echo "the chaos tests" >>"$home/failed"
    }
    set -- --tests
    if [ "${MATRIX:-}" != 1 ]; then
        set -- "$@" -- --skip _in_matrix
        export TEST_LEFT_OUT="$home/left-out"
    fi
fi

case " $* " in
*" -- "*) dashes= ;;
*) dashes=-- ;;
esac
total=$($cargo test --locked --quiet "$@" ${dashes:+"$dashes"} --list 2>/dev/null | grep -c ': test$' || true)
# Otherwise a renamed module would turn its make target into one that passes without testing anything.
if [ "$total" = 0 ]; then
    echo "no test matches: $*" >&2
    exit 1
fi

number=0
# The pipe after `run_beside` carries nothing. Unlike `&`, it lets Ctrl-C stop both sides.
{ run_beside && : >"$home/ended"; } >"$home/beside" 2>&1 |
    { $cargo test --locked --no-fail-fast "$@" 2>&1 || : >"$home/cargo-failed"; } |
    { sh tests/tools/mark-left-out.sh "$home/left-out" && : >"$home/forgiven"; } | tee "$home/log" |
    while IFS= read -r line; do
        case $line in
        "test "*" ... ok" | "test "*" ... FAILED" | "test "*" ... left out" | "test "*" ... ignored"*)
            number=$((number + 1))
            line="$number of $total: ${line#test }"
            ;;
        esac
        printf '%s\n' "$line"
    done
if [ -e "$home/cargo-failed" ] && [ ! -e "$home/forgiven" ]; then
    echo "the tests" >>"$home/failed"
fi
tee -a "$home/log" <"$home/beside"
[ -e "$home/ended" ] || echo "the chaos tests" >>"$home/failed"

awk '
    $1 == "Running" { program = $2 == "unittests" ? $3 : $2 }
    # Every crate has a src/lib.rs, so take the name of the crate from the path of the test binary.
    $1 == "Running" && $3 == "src/lib.rs" { program = $4; sub(/.*\//, "", program); sub(/-.*/, "", program) }
    /^test .* \.\.\. FAILED$/ { names = names "\n  " program ": " $2 }
    /^test .*::sqlite \.\.\. ok$/ { sqlite++ }
    /^test .*::postgres(_in_matrix)? \.\.\. ok$/ { postgres++ }
    /^test result:/ {
        for (i = 2; i <= NF; i++) {
            if ($i ~ /^passed/) passed += $(i - 1)
            if ($i ~ /^failed/) failed += $(i - 1)
            if ($i ~ /^ignored/) ignored += $(i - 1)
        }
    }
    END {
        printf "\n%d passed, %d failed, %d ignored; of the passed %d on SQLite and %d on PostgreSQL\n",
            passed, failed, ignored, sqlite, postgres
        if (names) print "FAILED:" names
    }
' "$home/log"

if [ -s "$home/left-out" ]; then
    sort -u "$home/left-out" | awk '
        BEGIN {
            package["PostgreSQL"] = "postgresql"; package["psql"] = "postgresql-client"
            package["nginx"] = "nginx-light"; package["ps"] = "procps"
        }
        { tests[$2]++ }
        END {
            for (program in tests) {
                printf "LEFT OUT: %d %s %s\n", tests[program], (tests[program] == 1 ? "test that needs" : "tests that need"), program
                packages = packages " " (program in package ? package[program] : program)
            }
            print "To run them on Debian or Ubuntu: sudo apt-get install" packages
            print "For other systems, see docs/testing.md. `make test MATRIX=1` leaves nothing out."
        }
    '
fi

if [ -s "$home/failed" ]; then
    sed 's/$/ FAILED; see above/' "$home/failed"
    exit 1
fi
