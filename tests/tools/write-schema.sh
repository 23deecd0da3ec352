#!/bin/sh
# Regenerates docs/schema.sql by applying the migrations to a temporary PostgreSQL server.
# Compiles nothing. The optional argument is the directory of PostgreSQL's programs.

set -eu

bin=
for candidate in "${1:-}" "$(pg_config --bindir 2>/dev/null || true)" /usr/lib/postgresql/*/bin /usr/pgsql-*/bin \
    /opt/homebrew/opt/postgresql@*/bin /usr/local/opt/postgresql@*/bin "$(dirname "$(command -v initdb)")"; do
    if [ -x "$candidate/initdb" ]; then
        bin=$candidate
        break
    fi
done
[ -n "$bin" ] || { echo "PostgreSQL's server programs were not found." >&2 && exit 1; }

home=$(mktemp -d)

# PostgreSQL refuses to run as root.
server() (
    cd "$home"
    if [ "$(id -u)" = 0 ]; then runuser -u nobody -- "$@"; else "$@"; fi
)
[ "$(id -u)" != 0 ] || chown nobody "$home"
trap 'server "$bin/pg_ctl" stop --pgdata=data --mode=immediate --silent || true; rm -rf -- "$home"' EXIT

server "$bin/initdb" --pgdata=data --username=postgres --auth=trust --encoding=UTF8 --locale=C --no-sync >/dev/null
server "$bin/pg_ctl" start --pgdata=data --log=log --silent --options="-F -h '' -k '$home'"

run() {
    PGOPTIONS="-c client_min_messages=warning" "$bin/psql" --no-psqlrc --quiet --tuples-only --no-align \
        --set=ON_ERROR_STOP=1 --single-transaction --host="$home" --username=postgres --dbname=postgres --file="$1"
}

# A migration may change Diesel's list of applied migrations.
echo 'CREATE TABLE __diesel_schema_migrations (version TEXT)' | run -
for migration in migrations/postgres/*/up.sql; do
    run "$migration" >/dev/null
done
run tests/tools/describe-schema.sql >"$home/schema.sql"
cat "$home/schema.sql" >docs/schema.sql
