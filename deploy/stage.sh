#!/bin/sh
# Writes what a release has beside the program, laid out like /usr/share: the manual with the files
# that it links to, the man pages and the shell completions. Run it in the repository's root.
#
# Usage: stage.sh PROGRAM DIRECTORY

set -eu

program=$1
share=$2
doc=$share/doc/order-service
mkdir -p "$doc" "$share/bash-completion/completions" "$share/zsh/vendor-completions" \
    "$share/fish/vendor_completions.d"

cp -R docs deploy openapi LICENSE* "$doc"
{
    sed -n 's|.*](\.\./\(.*\))$|\1|p' docs/SUMMARY.md
    sed 's/: .*//' docs/files.txt
    printf '%s\n' examples/erpnext/adapter/*.py examples/erpnext/settings.example.json
    find examples/minimal/src examples/minimal/migrations -type f
} | while read -r file; do
    mkdir -p "$doc/$(dirname "$file")"
    cp "$file" "$doc/$file"
done

# The other links lead to source code, which a release doesn't have. They become plain text.
find "$doc" -name '*.md' -exec perl -0pi -e '
    my $directory = $ARGV =~ s|[^/]*$||r;
    s{\[([^][]*)\]\(([^():\s#]+)(?:#[^()\s]*)?\)}{-e "$directory$2" ? $& : $1}ge' {} +

"$program" man "$share/man/man1"
"$program" completions bash >"$share/bash-completion/completions/order-service"
"$program" completions zsh >"$share/zsh/vendor-completions/_order-service"
"$program" completions fish >"$share/fish/vendor_completions.d/order-service.fish"
