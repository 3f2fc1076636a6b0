#!/bin/sh
# Stand-in for pg_dump: prints the statements that recreate the table `notes`.
set -eu
echo "create table notes (body text);"
busybox sed "s/.*/insert into notes values ('&');/" /var/lib/postgresql/data/notes
