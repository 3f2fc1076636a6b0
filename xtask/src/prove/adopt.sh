#!/bin/sh
# Prepares a host of `adopt/machines` as a team would: ufw with its default of deny, rules in DOCKER-USER that load at boot, an
# image, and the stack files. Argument: the address of the other host.
set -eu
device=$(ip -o route get "$1" | cut -d ' ' -f 3)
cat >> /etc/ufw/after.rules <<END
*filter
:DOCKER-USER - [0:0]
-A DOCKER-USER -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN
-A DOCKER-USER -i $device -p tcp --dport 8081 -j DROP
-A DOCKER-USER -i $device -o docker_gwbridge -p tcp --dport 8084 -j DROP
-A DOCKER-USER -i $device -p tcp -m multiport --dports 80,8081,8083,8084,8085,8443,9100 -j RETURN
-A DOCKER-USER -i $device -p udp --dport 5140 -j ACCEPT
-A DOCKER-USER -i $device -j DROP
COMMIT
END
ufw allow 22/tcp
ufw allow from "$1"
ufw allow 9101/tcp
ufw deny 8083/tcp
ufw --force enable
systemctl restart docker

mkdir -p image/bin image/www
cp /bin/busybox image/bin
ln -s busybox image/bin/sh
echo ok > image/www/index.html
# shellcheck disable=SC2016 # the container's shell expands it
echo 'trap "exit 0" TERM; for port in 80 6379 8000 9100; do busybox httpd -p $port -h /www; done; busybox sleep 1d & wait' > image/serve
tar -C image -c . | docker import -c 'ENV PATH=/bin' -c 'CMD ["sh", "/serve"]' - box:1

cat > shop.yaml <<'END'
version: "3.8"
services:
  web:
    image: box:1
    ports: ["80:80", "8443:8000", "8081:80", "8082:80", "8083:80", "8084:80", "5140:514/udp"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    deploy: {placement: {constraints: [node.hostname==m2]}}
  agent:
    image: box:1
    ports:
      - {published: 9100, target: 9100, mode: host}
      - {published: 9101, target: 80, mode: host}
      - {published: 6379, target: 6379, mode: host}
    deploy: {mode: global}
END
cat > other.yaml <<'END'
version: "3.8"
services:
  web: {image: "box:1", ports: ["8085:80"]}
END
