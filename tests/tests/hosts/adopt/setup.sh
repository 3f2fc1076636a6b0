# Fills a Docker swarm of m1, w1 and w2. Runs in a directory with the stack files, demo.tar, the secrets, and HOST/docker.sock.
# Argument: the directory of Postgres' programs. w2 has a registry.
set -eu
on() { host=$1; shift; docker -H "unix://$PWD/$host/docker.sock" "$@"; }

mkdir -p image/bin image/etc image/tmp image/data files
chmod 1777 image/tmp
programs="$1/postgres $1/initdb $1/pg_isready"
version=$(basename "$(dirname "$1")")
for file in $programs $(ldd $programs | grep -o '/[^ :]*\.so[^ ]*' | sort -u) "$1/../lib/plpgsql.so" "$1/../lib/dict_snowball.so"; do
    cp -L --parents "$file" image
done
cp -rL --parents "/usr/share/postgresql/$version" /usr/share/zoneinfo/UTC image
ln -s "$1" image/pg
cp "$(command -v busybox)" image/bin/sh
echo 'postgres:x:999:999::/data:/bin/sh' > image/etc/passwd
chown 999:999 image/data
chmod 700 image/data
cat > image/start <<'END'
set -e
if [ ! -e /data/PG_VERSION ]; then
    /pg/initdb -D /data --no-locale --no-sync --auth=password --pwfile=/run/secrets/password
    echo 'host all all all password' >> /data/pg_hba.conf
fi
exec /pg/postgres -D /data -c 'listen_addresses=*' -c unix_socket_directories=/tmp -c max_wal_size=128MB
END
tar -c -C image . | on w1 import -c 'CMD ["/bin/sh", "/start"]' -c 'USER 999' -c 'STOPSIGNAL SIGINT' -c 'VOLUME /data' - postgres:adopt
for host in m1 w1 w2; do on $host load -q -i demo.tar; done

metrics=127.0.0.1:5000/metrics:1
on w2 tag demo:1 $metrics
on w2 push -q $metrics
digest=$(on w2 image inspect -f '{{index .RepoDigests 0}}' $metrics)

on m1 node update --label-add disk=ssd w1
on m1 network create -d overlay --attachable --subnet 10.77.0.0/24 edge
on m1 network create -d overlay unused
on m1 secret create api-key api-key
on m1 secret create spare spare
echo 'the shop' > page.html
echo 'a file of the host' > files/readme
for stack in shop front tools; do on m1 stack deploy --detach --resolve-image never -c $stack.yaml $stack; done
on m1 service create -d --no-resolve-image --name metrics --network host -e PORT=9100 \
    --constraint "node.id==$(on w2 info -f '{{.Swarm.NodeID}}')" "$metrics@${digest#*@}"
# Fails on a node of any other cluster.
on m1 service create -d --no-resolve-image --name fragile --restart-delay 1s -e 'NODE={{.Node.ID}}' -p published=8081,target=80,mode=host \
    --constraint node.hostname==m1 demo:1 \
    sh -c "[ \$NODE = $(on m1 info -f '{{.Swarm.NodeID}}') ] || { echo wrong node; exit 3; }; trap 'exit 0' TERM; httpd -f -h /www & wait"
# Two hosts have data of a volume that no task uses.
for host in w1 w2; do on $host run --rm --network none -v tools_reports:/reports demo:1 sh -c "echo $host > /reports/origin"; done
