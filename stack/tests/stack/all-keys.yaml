services:
  agent:
    image: agent@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    platform: linux/arm64
    network_mode: host
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - /srv:/srv:z,rslave
      - {type: bind, source: /etc/localtime, target: /etc/localtime, read_only: true}
      - {type: bind, source: /, target: /host, bind: {recursive: disabled}}
      - {type: tmpfs, target: /first, tmpfs: {size: 1m, mode: 0700}}
      - /anonymous
    tmpfs:
      - /run:exec,size=64m,mode=755
    privileged: true
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    security_opt: [no-new-privileges, "seccomp:unconfined"]
    devices:
      - /dev/fuse:/dev/fuse
      - /dev/sda:/dev/disk:r
    pid: host
    ipc: host
    userns_mode: host
    deploy:
      mode: global

  db:
    image: postgres:17
    pull_policy: never
    networks:
      back:
        aliases: [postgres]
      shared: {}
    volumes:
      - data:/var/lib/postgresql/data
      - legacy:/legacy:ro
      - type: volume
        source: cache-Task.Slot
        target: /cache
        volume:
          nocopy: true
          subpath: a
        x-follow: prefer
    secrets:
      - {source: key, target: password, uid: "70", gid: "70", mode: 0400, pinned: true}
    healthcheck:
      test: "pg_isready -U \"$$USER\""
      interval: 5s
      timeout: 2s
      retries: 4
      start_period: 1m
      start_interval: 1s
    stop_signal: SIGINT
    stop_grace_period: 1m30s
    ulimits:
      memlock: -1
      nofile:
        soft: 1024
        hard: 4096
    sysctls:
      net.core.somaxconn: "1024"
    dns: ["10.0.0.53"]
    dns_search: [example.com]
    dns_opt: ["ndots:2"]
    oom_score_adj: -500
    shm_size: 256m
    cpu_shares: 512
    logging:
      driver: json-file
      options:
        max-size: 10m
    deploy:
      endpoint_mode: dnsrr

  migrate:
    image: web:1
    pull_policy: missing
    network_mode: bridge
    healthcheck:
      disable: true

  report:
    image: web:1
    pull_policy: missing
    network_mode: none
    x-schedule:
      cron: CRON_TZ=Europe/Berlin 30 2 * * *
      overlap: replace
      deadline: 10m
      jitter: 1m
      history: 9
      timeout: 1h
    deploy:
      mode: replicated-job

  web:
    image: web:1
    pull_policy: missing
    entrypoint: [/init]
    command: [serve, "a, b", "", "$$HOME"]
    working_dir: /app
    user: "1000:1000"
    hostname: "{{.Node.Hostname}}"
    environment:
      DEBUG: "no"
      EMPTY: ""
      KEY: |-
        one
        two
      REMOVED: null
    ports:
      - "8080:80"
      - 9000-9002:7000-7002/udp
      - "81"
      - {published: 8443, target: 443, mode: host, host_ip: "10.0.0.1"}
      - {published: 5432, target: 5432, x-from: ["10.0.0.0/8"]}
    x-domains: [shop.example.com, "shop.example.com/api:9000,strip-path=/api"]
    x-domain-certificates: [shop.example.com=certificate]
    configs:
      - {source: site, target: /etc/nginx/site.conf}
    depends_on:
      db:
        condition: service_started
      migrate:
        condition: service_completed_successfully
    init: true
    read_only: true
    tty: true
    stdin_open: true
    group_add: [audio]
    extra_hosts:
      - node=host-gateway
    labels:
      team: shop
    x-pre_deploy:
      command: [migrate]
      timeout: 1m
      on_rollback: [undo]
    deploy:
      replicas: 3
      placement:
        constraints: [node.role==worker]
        preferences:
          - {spread: node.labels.zone}
        max_replicas_per_node: 2
      resources:
        limits:
          cpus: "0.5"
          memory: 512m
          pids: 100
        reservations:
          cpus: "0.25"
          memory: 1g
          generic_resources:
            - {discrete_resource_spec: {kind: gpu, value: 1}}
      restart_policy:
        condition: on-failure
        delay: 0s
        x-max_delay: 5m
        max_attempts: 3
        window: 2m
      update_config:
        parallelism: 0
        delay: 10s
        order: start-first
        failure_action: rollback
        monitor: 1m
        max_failure_ratio: 0.1
      rollback_config: {}
      labels:
        tier: front

networks:
  shared:
    external: true
  back:
    driver_opts:
      encrypted: "false"
      com.docker.network.driver.mtu: 1400
    attachable: true
    internal: true
    enable_ipv6: true
    ipam:
      config:
        - {subnet: "10.9.0.0/16", ip_range: "10.9.1.0/24", gateway: "10.9.0.1"}
    labels:
      zone: inner

volumes:
  cache-Task.Slot:
    name: "cache-{{.Task.Slot}}"
  legacy:
    external: true
  data:
    labels:
      kind: database
    x-backup:
      schedule: daily
      keep: "7d"
      dump: pg_dump app
    x-snapshots: true
    x-standby: 1

configs:
  site:
    template_driver: golang
    content: |
      server {
      	return 200 $$host;

      }

secrets:
  key:
    external: true
