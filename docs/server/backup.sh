#!/bin/sh
# Copies the database of the service, whichever it is, into a new file in /var/backups/order-service, and prints its name. What
# ends in .part is no whole copy. The link `latest` leads to the last good one.

set -eu

copies=/var/backups/order-service
copy=$copies/$(date -u +%Y%m%dT%H%M%SZ)

case ${DATABASE_URL:-} in
postgres*)
    copy=$copy.dump
    pg_dump --format=custom --file="$copy.part" "$DATABASE_URL"
    mv "$copy.part" "$copy"
    ;;
*)
    copy=$copy.db
    order-service backup "$copy" >/dev/null
    ;;
esac
ln -sf "${copy##*/}" "$copies/latest"

# Old copies go only after a good one, and three at a time: under a clock that is ahead, all of them look old.
find "$copies" -maxdepth 1 -type f -name '[0-9]*Z.*' -mtime +29 | sort | head -n 3 | xargs -r rm --
echo "$copy"
