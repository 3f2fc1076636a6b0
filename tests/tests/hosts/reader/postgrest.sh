#!/bin/sh
# Stand-in for PostgREST: answers GET /TABLE with the rows that it reads from the stand-in for Postgres.
set -eu
if [ $# = 0 ]; then
    trap 'exit 0' TERM INT
    nc -ll -p 3000 -e postgrest answer &
    wait
    exit 1
fi
read -r _ path _
while read -r header && [ ${#header} -gt 1 ]; do :; done
uri=$(cat "${PGRST_DB_URI#@}")
if rows=$(busybox timeout 2 wget -qO- "http://${uri#postgres://}:5432$path"); then
    printf 'HTTP/1.0 200 OK\r\n\r\n[%s]' "$(echo "$rows" | busybox sed 's/.*/{"body":"&"}/; $!s/$/, /; 1!s/^/ /')"
else
    printf 'HTTP/1.0 503 Service Unavailable\r\n\r\n'
fi
