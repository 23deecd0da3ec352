#!/bin/sh
# Lints and type-checks the scripts: Python with ruff and mypy, shell with ShellCheck, JavaScript
# with ESLint, and TypeScript with ESLint and tsc. Only ruff looks at those in exempt-scripts.txt.
#
# The tools are installed once, into the target directory. If one can't be installed, this fails.

set -eu
# shellcheck source=tests/tools/apt.sh
. "$(dirname "$0")/apt.sh"

mkdir -p "${CARGO_TARGET_DIR:-target}"
tools=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)/tools/script-linters

install_tools() {
    sh "$(dirname "$0")/need-node.sh"
    command -v shellcheck >/dev/null 2>&1 || try_to_install "the shell scripts" shellcheck
    for program in python3 shellcheck; do
        if ! command -v "$program" >/dev/null 2>&1; then
            echo "Linting the scripts needs $program. Debian, Ubuntu: sudo apt-get install $program" >&2
            exit 1
        fi
    done

    if [ "$(cat "$tools/stamp" 2>/dev/null)" != "$(cksum <"$0")" ]; then
        python3 -m venv "$tools"
        "$tools/bin/pip" install --quiet --disable-pip-version-check ruff==0.17.8 mypy==2.5.0
        echo '{ "private": true, "engines": { "node": ">=26" } }' >"$tools/package.json"
        # typescript-eslint supports no TypeScript after version 6.0.
        npm install --prefix "$tools" --no-audit --no-fund --loglevel error \
            eslint@10.17.0 @eslint/js@10.0.1 globals@17.16.0 typescript-eslint@8.80.0 \
            typescript@6.0.3 @types/node@26.6.13
        cksum <"$0" >"$tools/stamp"
    fi
}

# Runs a command with the lines of standard input as its last arguments, unless there are none.
on_each() {
    tr '\n' '\0' | xargs -0 -r "$@"
}

install_tools
PATH=$tools/bin:$tools/node_modules/.bin:$PATH
all=$(find . \( -name target -o -name .git -o -name node_modules -o -name '.venv*' \) -prune \
    -o -type f -print | cut -c 3-)
checked=$(echo "$all" | grep -vxFf tests/tools/exempt-scripts.txt)
failed=0

echo "$all" | grep '\.py$' | on_each ruff check --no-cache --quiet --config tests/ruff.toml || failed=1
if ! echo "$all" | grep '\.py$' | on_each ruff format --no-cache --quiet --config tests/ruff.toml --check; then
    echo "To format a file, run: $tools/bin/ruff format --config tests/ruff.toml FILE" >&2
    failed=1
fi

# One file at a time, because scripts in different directories may have the same name. Tests need
# no annotations, but those that they have must be right.
for file in $(echo "$checked" | grep '\.py$'); do
    case $file in
    tests/* | */tests/*) annotations=--allow-untyped-defs ;;
    *) annotations=--disallow-untyped-defs ;;
    esac
    mypy --cache-dir "$tools/mypy-cache" --no-error-summary --follow-imports silent \
        --ignore-missing-imports "$annotations" "$file" || failed=1
done

# A shell script has the extension, or names a shell in its first line.
# shellcheck disable=SC2016 # the program is awk's
echo "$checked" | on_each awk 'FILENAME ~ /\.sh$/ || /^#!.*[\/ ](ba|da)?sh( |$)/ { print FILENAME } { nextfile }' |
    on_each shellcheck --external-sources --source-path SCRIPTDIR || failed=1

echo "$checked" | grep -E '\.[cm]?[jt]s$' |
    on_each env NODE_PATH="$tools/node_modules" eslint --config tests/eslint.config.cjs --max-warnings 0 || failed=1
# check-contract.sh compiles the generated clients' users, once it has generated what they import.
echo "$checked" | grep -E '\.[cm]?ts$' | grep -v '^tests/tools/generated-clients/' |
    on_each tsc --noEmit --strict --module nodenext --target esnext --types node \
        --typeRoots "$tools/node_modules/@types" || failed=1

exit "$failed"
