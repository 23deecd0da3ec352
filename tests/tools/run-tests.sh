#!/bin/sh
# Runs tests, says "n of N" with each, and ends with the names of those that failed. A failure in one test program stops no other.
#
# Without arguments: all tests, and then a short mix of faults in any case. Arguments are given on to `cargo test`, such as
# `--test e2e -- desk::`, or a part of the tests' names.

set -eu

cargo=${CARGO:-cargo}
home=$(mktemp -d)
trap 'rm -rf -- "$home"' EXIT
: >"$home/failed"

$cargo test --locked --no-run "$@"
case " $* " in
*" -- "*) dashes= ;;
*) dashes=-- ;;
esac
total=$($cargo test --locked --quiet "$@" ${dashes:+"$dashes"} --list 2>/dev/null | grep -c ': test$' || true)

number=0
{ $cargo test --locked --no-fail-fast "$@" 2>&1 || echo "the tests" >>"$home/failed"; } | tee "$home/log" |
    while IFS= read -r line; do
        case $line in
        "test "*" ... ok" | "test "*" ... FAILED" | "test "*" ... ignored"*)
            number=$((number + 1))
            line="$number of $total: ${line#test }"
            ;;
        esac
        printf '%s\n' "$line"
    done

if [ $# = 0 ]; then
    $cargo test --locked --quiet --test chaos -- --short || echo "the mix of faults" >>"$home/failed"
fi

awk '
    $1 == "Running" { program = $2 == "unittests" ? $3 : $2 }
    # Every crate has a src/lib.rs, so take the name of the crate from the path of the test binary.
    $1 == "Running" && $3 == "src/lib.rs" { program = $4; sub(/.*\//, "", program); sub(/-.*/, "", program) }
    /^test .* \.\.\. FAILED$/ { names = names "\n  " program ": " $2 }
    /^test .*::sqlite \.\.\. ok$/ { sqlite++ }
    /^test .*::postgres \.\.\. ok$/ { postgres++ }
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
if [ -s "$home/failed" ]; then
    sed 's/$/ FAILED; see above/' "$home/failed"
    exit 1
fi
