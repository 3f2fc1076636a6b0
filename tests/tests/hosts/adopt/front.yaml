services:
  proxy:
    image: demo:1
    command: [sh, -c, "trap 'exit 0' TERM; httpd -f -p 80 -h /www & wait"]
    networks: [default, edge]
    ports: [{published: 8080, target: 80, mode: host}]
    volumes: [cache:/cache]
    deploy: {mode: global}
networks:
  edge: {external: true}
volumes:
  cache:
