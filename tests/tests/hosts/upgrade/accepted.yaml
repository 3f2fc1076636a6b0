# Settings that a release has ignored and a later one has begun to use. Each document is a stack.
services: {web: {image: a, logging: {driver: gelf, options: {gelf-address: "udp://127.0.0.1:12201"}}}}
---
services: {web: {image: a, logging: {driver: fluentd, options: {fluentd-address: "127.0.0.1:24224", fluentd-async: "true"}}}}
---
services: {web: {image: a, logging: {driver: syslog, options: {syslog-address: "tcp+tls://127.0.0.1:6514"}}}}
---
services: {web: {image: a, logging: {driver: syslog, options: {syslog-tls-skip-verify: "true"}}}}
---
services: {web: {image: a, logging: {driver: awslogs, options: {awslogs-group: shop}}}}
---
services: {web: {image: a, deploy: {resources: {reservations: {devices: [{driver: nvidia, count: 1, capabilities: [gpu]}]}}}}}
---
services: {web: {image: a}}
networks: {default: {ipam: {driver: default, options: {a: b}}}}
