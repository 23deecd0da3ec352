#!/bin/sh
# Filters the output of `cargo test`: `mark-left-out.sh LIST`.
#
# A Rust test cannot skip itself. One that lacks a program adds a line with its name and the program to LIST, and panics
# (tests/support/src/needs.rs). This filter shows such a test as left out, and drops the report of its panic.
#
# It succeeds only if those tests explain why Cargo failed: there are some, no other has failed, and no binary has crashed.

set -eu

list=$1

is_left_out() {
    cut -d ' ' -f 1 "$list" | grep -qxF -e "$1"
}

started=0 ended=0 left_out=0 left_out_in_binary=0
has_failure='' is_hidden=''

while IFS= read -r line || [ -n "$line" ]; do
    case $line in
    "     Running "*)
        started=$((started + 1))
        is_hidden=
        ;;
    "test "*" ... FAILED")
        name=${line#test }
        if is_left_out "${name%% *}"; then
            line="${line% FAILED} left out"
        else
            has_failure=yes
        fi
        ;;
    "---- "*" stdout ----")
        name=${line#---- }
        is_hidden=
        if is_left_out "${name%% *}"; then
            is_hidden=yes
        fi
        ;;
    "failures:" | "error: test failed, to rerun "* | "error: "*" target"*" failed:" | '    `-'*'`')
        # The runner ends with its own list of the failures.
        is_hidden=
        [ ! -s "$list" ] || continue
        ;;
    "    "*)
        # Each binary ends with the names of its failed tests.
        if is_left_out "${line#    }"; then
            left_out_in_binary=$((left_out_in_binary + 1))
            continue
        fi
        ;;
    "test result: "*)
        ended=$((ended + 1))
        failed=${line#* passed; }
        failed=$((${failed%% *} - left_out_in_binary))
        [ "$failed" = 0 ] || has_failure=yes

        if [ "$left_out_in_binary" != 0 ]; then
            passed=${line#*. }
            line="test result: ${passed%%;*}; $failed failed; $left_out_in_binary left out;${line#* failed;}"
        fi
        left_out=$((left_out + left_out_in_binary))
        left_out_in_binary=0
        ;;
    *"process didn't exit successfully"*)
        has_failure=yes
        ;;
    esac

    [ -n "$is_hidden" ] || printf '%s\n' "$line"
done

[ "$left_out" != 0 ] && [ -z "$has_failure" ] && [ "$started" = "$ended" ]
