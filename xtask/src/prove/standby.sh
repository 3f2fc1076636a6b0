# Deploys Postgres with a standby copy on the workers, and a client on the manager. The client appends a line to
# /srv/load/confirmed for each committed row: its id, and the uptime of the manager in seconds.
mkdir -m 777 /srv/load
: > /srv/load/confirmed
chmod 666 /srv/load/confirmed
printf secret > password
echo 'create table confirmed (id bigint);' > schema.sql
cat > load.sh <<'END'
server='host=db user=postgres password=secret connect_timeout=10 tcp_user_timeout=15000 keepalives_idle=5 keepalives_interval=5'
for _ in $(seq 3000); do
    # No id is used twice, even if the database has lost a row.
    first=$(($(cut -d . -f 1 /proc/uptime) * 1000))
    seq $first $((first + 999)) | sed 's/.*/insert into confirmed select & from pg_sleep(0.2) returning id;/' |
        psql -qAt -v ON_ERROR_STOP=1 "$server" |
        while read -r id; do
            read -r uptime _ < /proc/uptime
            echo "$id $uptime" >> /load/confirmed
        done
    sleep 2
done
END
cat > standby.yaml <<'END'
services:
  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/password
    secrets: [password]
    configs:
      - {source: schema, target: /docker-entrypoint-initdb.d/schema.sql}
    volumes:
      - data:/var/lib/postgresql/data
    stop_grace_period: 1m
    deploy:
      placement: {constraints: [node.role==worker]}
      # Emulated machines are too slow for the defaults.
      labels: {swarm.failover-after: 1m, swarm.failover-max-lag: 10m}
  load:
    image: postgres:17
    command: [sh, /load.sh]
    configs:
      - {source: load, target: /load.sh}
    volumes:
      - /srv/load:/load
    deploy:
      placement: {constraints: [node.role==manager]}
volumes:
  data: {x-standby: 1}
secrets:
  password: {file: password}
configs:
  schema: {file: schema.sql}
  load: {file: load.sh}
END
swarmctl stack deploy --detach --resolve-image never -c standby.yaml standby
