#!/bin/sh
# Runs a private PostgreSQL server for the tests, the chaos tests or the benchmarks, and always cleans it up.
#
# The caller holds the other end of this script's standard input. The kernel closes it however the caller ends;
# the script then stops the server and removes its directory.
#
# Arguments: the directory of PostgreSQL's programs, a working directory, the port, and then any settings that
# override the ones below, such as "fsync = on". INITDB_OPTIONS holds further options for initdb.
# Standard input: one line with the password of the superuser `postgres`, then nothing.
# Standard output: the line "ready", or the server's log if it did not start.

set -u
umask 077
bin=$1
home=$2
port=$3
shift 3

# A Ctrl-C in the terminal is for the tests; this script still has to clean up after them, also when they end before "ready".
trap '' HUP INT PIPE TERM
trap 'cd / && rm -rf -- "$home"' EXIT

give_up() {
    cat -- "$home/log" 2>/dev/null
    exit 1
}

IFS= read -r password || exit 1
printf '%s\n' "$password" >"$home/password"

"$bin/initdb" --pgdata="$home/data" --username=postgres --pwfile="$home/password" --auth=scram-sha-256 \
    --encoding=UTF8 --locale=C --no-sync ${INITDB_OPTIONS:-} >"$home/log" 2>&1 || give_up

# Nothing here has to survive a power cut, so nothing waits for the disk. The time zone is an odd one on purpose:
# a query that depends on the server's zone fails here and not at a customer's.
cat >>"$home/data/postgresql.conf" <<CONF
listen_addresses = '127.0.0.1'
port = $port
unix_socket_directories = ''
max_connections = 300
shared_buffers = 64MB
fsync = off
synchronous_commit = off
full_page_writes = off
wal_level = minimal
max_wal_senders = 0
autovacuum = off
timezone = 'Asia/Kathmandu'
CONF
[ $# = 0 ] || printf '%s\n' "$@" >>"$home/data/postgresql.conf"

"$bin/pg_ctl" start --pgdata="$home/data" --log="$home/log" --wait --timeout=60 --silent >>"$home/log" 2>&1 || give_up
echo ready 2>/dev/null

IFS= read -r _
# A test may have left the server suspended.
kill -CONT "$(head -n 1 "$home/data/postmaster.pid" 2>/dev/null)" 2>/dev/null
"$bin/pg_ctl" stop --pgdata="$home/data" --mode=immediate --wait --timeout=10 --silent >/dev/null 2>&1
