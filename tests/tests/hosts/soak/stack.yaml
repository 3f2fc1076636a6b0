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
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 5s, start_period: 1m, start_interval: 1s}
    deploy:
      placement: {constraints: [node.hostname==w1]}
  writer:
    image: postgres:17
    command: [sh, /writer.sh]
    environment: &client {PGHOST: db, PGUSER: postgres, PGPASSWORD: secret, PGCONNECT_TIMEOUT: 5}
    configs:
      - {source: writer, target: /writer.sh}
    volumes:
      - ./log:/log
    deploy:
      placement: {constraints: [node.hostname==m1]}
  report:
    image: postgres:17
    command: [sh, -c, "psql -c \"insert into runs values ('$$SWARM_SCHEDULED_AT')\""]
    environment: *client
    x-schedule: {cron: "*/10 * * * * *", timeout: 20s}
  web:
    image: nginx:1
    command: [sh, -c, "${COMMAND}"]
    environment:
      RELEASE: ${RELEASE}
    ports: ["8080:80"]
    healthcheck: {test: wget -qO /dev/null 127.0.0.1, interval: 2s, retries: 3, start_period: 1s, start_interval: 500ms}
    deploy:
      # One task on each host, so that measurements of different rounds can be compared.
      replicas: 5
      placement: {max_replicas_per_node: 1}
      restart_policy: {delay: 1s}
      update_config: {parallelism: 2, monitor: 2s, failure_action: rollback}
volumes:
  data:
    x-backup: {schedule: "* * * * *", keep: 1h}
secrets:
  password: {file: password}
configs:
  schema: {file: schema.sql}
  writer: {file: writer.sh}
