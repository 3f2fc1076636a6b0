#!/bin/sh
# Inserts ten rows per second, and appends the id of each committed one to /log/confirmed.
while true; do
    # No id is used twice, even if the database has lost a row.
    first=$(($(cut -d . -f 1 /proc/uptime) * 1000))
    seq $first $((first + 299)) | sed 's/.*/insert into confirmed select & from pg_sleep(0.1) returning id;/' |
        psql -qAt -v ON_ERROR_STOP=1 'tcp_user_timeout=5000 keepalives_idle=2 keepalives_interval=2' >> /log/confirmed ||
        sleep 1
done
