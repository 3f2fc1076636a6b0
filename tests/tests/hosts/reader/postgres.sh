#!/bin/sh
# Stand-in for Postgres: a table is a file with a line for each row. Clients with the password read it by HTTP.
set -eu
data=/var/lib/postgresql/data
password=$(cat "$POSTGRES_PASSWORD_FILE")
if [ ! -e $data/PG_VERSION ]; then
    busybox mkdir -p $data
    cat /docker-entrypoint-initdb.d/*.sql 2>/dev/null | psql
    echo 17 > $data/PG_VERSION
fi
echo "/:postgres:$password" > /tmp/httpd.conf
trap 'exit 0' TERM INT
httpd -f -p 5432 -h $data -c /tmp/httpd.conf &
wait
