services:
  files:
    image: demo:1
    volumes: ["${PWD}/files:/files:ro", notes:/notes]
    ports: ["80"]
  queue:
    image: demo:1
    volumes: [queue:/queue]
    deploy: {replicas: 2}
  report:
    image: demo:1
    secrets: [report-token]
    volumes: [reports:/reports]
    deploy: {replicas: 0}
volumes:
  notes:
  queue: {name: "tools_queue-{{.Task.Slot}}"}
  reports:
secrets:
  report-token: {file: report-token}
