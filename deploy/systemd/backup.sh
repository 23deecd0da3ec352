#!/bin/sh
# Backs up the database (PostgreSQL or SQLite) to a new file in /var/backups/order-service, and
# prints its name. Incomplete files end in .part. The symlink `latest` points to the last good
# backup.

set -eu

copies=/var/backups/order-service
copy=$copies/$(date -u +%Y%m%dT%H%M%SZ)

# Delete old backups first, to free space. At most three, and never the latest, because all look old
# if the clock is ahead. A failed deletion must not stop the backup.
find "$copies" -maxdepth 1 -type f -name '[0-9]*Z.*' -mtime +29 ! -name "$(readlink "$copies/latest")" | sort | head -n 3 | xargs -r rm -- || true
# A partial backup may have filled the disk.
trap 'rm -f "$copies"/*.part' EXIT

[ -z "${DATABASE_URL_FILE:-}" ] || url=$(cat "$DATABASE_URL_FILE")
url=${url:-${DATABASE_URL:-}}

case $url in
postgres*)
    copy=$copy.dump
    # The URL may list a lagging standby first. Connect to PostgreSQL directly, because a pooler may
    # report a primary as read-only.
    PGTARGETSESSIONATTRS=read-write pg_dump --format=custom --file="$copy.part" "$url"
    mv "$copy.part" "$copy"
    ;;
*)
    copy=$copy.db
    order-service backup "$copy" >/dev/null
    ;;
esac
ln -sf "${copy##*/}" "$copies/latest"
echo "$copy"
