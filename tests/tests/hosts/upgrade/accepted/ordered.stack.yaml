services:
  db: {image: "demo:1", pull_policy: never, stdin_open: true, volumes: ["/var/tmp:/tmp"], deploy: {replicas: 0}}
  app: {image: "demo:1", depends_on: {db: {condition: service_healthy}}, deploy: {replicas: 0}}
