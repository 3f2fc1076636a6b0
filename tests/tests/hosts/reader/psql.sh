#!/bin/sh
# Stand-in for psql: runs the statement after -c, or one for each line of standard input. Databases other than `postgres` are
# subdirectories.
set -euf
run() {
    statement=$1
    set -- $statement
    case "$1 $2" in
    "create database") busybox mkdir "$3" ;;
    "create table") : > "$3" ;;
    "create role" | "grant select") ;;
    "select body") cat "$4" ;;
    "insert into")
        test -e "$3"
        value=${statement#*\'}
        echo "${value%\'*}" >> "$3"
        echo "INSERT 0 1"
        ;;
    *)
        echo "the stand-in has no statement $1 $2" >&2
        exit 1
        ;;
    esac
}
cd /var/lib/postgresql/data
while [ $# != 0 ]; do
    case $1 in
    -c) run "$2"; exit ;;
    -U) shift ;;
    postgres) ;;
    *) cd "$1" ;;
    esac
    shift
done
while read -r line; do run "$line"; done
