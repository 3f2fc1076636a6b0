#!/bin/sh
# Stand-in for pg_isready.
exec nc 127.0.0.1 5432 -e true
