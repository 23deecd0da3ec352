#!/bin/sh
# Copies the database of the service, whichever it is, into a new file in /var/backups/order-service, and prints its name. What
# ends in .part is no whole copy. The link `latest` leads to the last good one.

set -eu

copies=/var/backups/order-service
copy=$copies/$(date -u +%Y%m%dT%H%M%SZ)

# Old copies go first, to make room. But only three at a time, and never the last good one: under a clock that is ahead, all look old.
# One that cannot be removed must not stop the backup.
find "$copies" -maxdepth 1 -type f -name '[0-9]*Z.*' -mtime +29 ! -name "$(readlink "$copies/latest")" | sort | head -n 3 | xargs -r rm -- || true
# Half a copy may have taken the last room of the disk.
trap 'rm -f "$copies"/*.part' EXIT

case ${DATABASE_URL:-} in
postgres*)
    copy=$copy.dump
    # The URL may name a standby first, and that may be behind. A pooler may call a primary read-only: give this script PostgreSQL itself.
    PGTARGETSESSIONATTRS=read-write pg_dump --format=custom --file="$copy.part" "$DATABASE_URL"
    mv "$copy.part" "$copy"
    ;;
*)
    copy=$copy.db
    order-service backup "$copy" >/dev/null
    ;;
esac
ln -sf "${copy##*/}" "$copies/latest"
echo "$copy"
