# Stand-ins for the images of the tutorial and the guides. They read the same variables and files, and use the same ports and directories.
FROM demo:1 AS plain
EXPOSE 80

FROM demo:1 AS postgres
COPY --chmod=755 postgres.sh /bin/postgres
COPY --chmod=755 psql.sh /bin/psql
COPY --chmod=755 pg_dump.sh /bin/pg_dump
COPY --chmod=755 pg_isready.sh /bin/pg_isready
CMD ["postgres"]

FROM demo:1 AS postgrest
COPY --chmod=755 postgrest.sh /bin/postgrest
USER 1000
EXPOSE 3000
CMD ["postgrest"]
