services:
  db:
    image: demo:1
    ports: [{published: 5433, target: 5432, x-from: [10.0.0.0/8]}]
    deploy: {replicas: 0}
