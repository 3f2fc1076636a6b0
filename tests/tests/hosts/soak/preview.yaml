# Deployed under a new name in each round, with a network, a secret, a port and tasks that any node may run.
services:
  web:
    image: nginx:1
    secrets: [password]
    ports: ["80"]
    deploy:
      replicas: 3
      update_config: {monitor: 1s}
secrets:
  password: {file: password}
