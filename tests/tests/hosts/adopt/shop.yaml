services:
  db:
    image: postgres:adopt
    secrets: [password]
    volumes: [data:/data]
    ports: [{published: 5432, target: 5432, mode: host}]
    stop_grace_period: 1m
    healthcheck: {test: [CMD, /pg/pg_isready, -q, -h, 127.0.0.1], interval: 1s, start_period: 5m, start_interval: 1s}
    deploy:
      placement: {constraints: [node.labels.disk==ssd]}
  web:
    image: demo:1
    environment: {PRICE: $$5}
    secrets: [password, {source: api-key, target: key, mode: 0400}]
    configs: [{source: page, target: /www/index.html}]
    networks: [default, edge]
    deploy: {replicas: 2}
networks:
  edge: {external: true}
volumes:
  data:
secrets:
  password: {file: password}
  api-key: {external: true}
configs:
  page: {file: page.html}
