#!/bin/sh
# Makes DIR/images.tar, an OCI image layout, from Debian packages: `image.sh DIR readme|tutorial|applications`. The images have
# the names that these pages or tests use. They contain only the files that their servers need, because emulated machines unpack slowly.
set -eu
cd "$1"
architecture=$(dpkg --print-architecture)
mkdir -p archive/blobs/sha256

# extract SUITE PACKAGES: unpacks the packages and their dependencies to root/.
extract() {
    mmdebstrap --variant=extract --include="busybox-static,$2" --aptopt='APT::Sandbox::User "root"' "$1" root http://deb.debian.org/debian
    cp "$(find root -type f -path '*bin/busybox')" root/busybox
    loader=$(cd root && find . -type f -name 'ld-linux*' | head -n 1)
}

# Starts the files of an image in root/image, with a shell and its commands.
begin() {
    image=root/image
    rm -rf $image
    mkdir -p $image/bin $image/etc $image/dev
    mkdir -m 1777 $image/tmp
    cp root/busybox $image/bin/
    chroot $image /bin/busybox --install -s /bin
    printf 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n' > $image/etc/passwd
    printf 'root:x:0:\npostgres:x:999:\nnogroup:x:65534:\n' > $image/etc/group
}

copy() { chroot root /busybox cp -fRL --parents "$@" /image; }

# Copies programs or modules, with their libraries.
copy_linked() {
    for file; do
        libraries=$(chroot root "$loader" --list "$file")
        # shellcheck disable=SC2046 # one word for each library
        copy "$file" $(echo "$libraries" | grep -o '[[:space:]]/[^ ]*')
    done
}

# blob TYPE: stores its input in the archive, and prints the fields of its descriptor.
blob() {
    cat > blob
    digest=$(sha256sum blob | cut -c-64)
    printf '"mediaType": "application/vnd.oci.image.%s", "digest": "sha256:%s", "size": %s' "$1" "$digest" "$(wc -c < blob)"
    mv blob "archive/blobs/sha256/$digest"
}

# finish SETTINGS NAME...: adds root/image to the archive, as a different image for each name.
finish() {
    settings=$1
    shift
    tar -cf layer --numeric-owner -C $image .
    layer=$(blob layer.v1.tar < layer)
    for name; do
        config=$(blob config.v1+json <<END
{"architecture": "$architecture", "os": "linux", "config": {$settings, "Labels": {"name": "$name"}},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer | cut -c-64)"]}}
END
        )
        manifest=$(blob manifest.v1+json <<END
{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": {$config}, "layers": [{$layer}]}
END
        )
        # With its digest, as `swarmctl save` writes an image that came from a registry.
        pinned=${name%:*}@$(echo "$manifest" | grep -o 'sha256:[0-9a-f]*')
        echo "{$manifest, \"annotations\": {\"io.containerd.image.name\": \"$name\", \"swarmd.image.digests\": \"$pinned\"}}" >> entries
    done
}

nginx() {
    begin
    copy_linked /usr/sbin/nginx
    mkdir -p $image/etc/nginx $image/var/lib/nginx $image/run
    cat > $image/etc/nginx/nginx.conf <<'END'
daemon off;
error_log stderr;
events {}
http {
    access_log off;
    server { listen 80; return 200 "nginx on $hostname\n"; }
}
END
    finish '"Cmd": ["/usr/sbin/nginx"], "ExposedPorts": {"80/tcp": {}}, "StopSignal": "SIGQUIT"' nginx:1
}

postgres() {
    begin
    bin=/usr/lib/postgresql/17/bin
    copy_linked $bin/postgres $bin/initdb $bin/psql $bin/pg_isready $bin/../lib/plpgsql.so $bin/../lib/dict_snowball.so
    copy /usr/share/postgresql/17 /usr/share/zoneinfo/UTC
    install -d -o 999 -g 999 $image/template $image/var/run/postgresql $image/var/lib/postgresql/data
    # Runs here, because under emulation it can take longer than the start period of the tutorial's health check.
    mount --rbind /dev $image/dev
    mount --make-rslave $image/dev
    env -i TZ=UTC "$(command -v chroot)" --userspec=999:999 $image $bin/initdb --no-sync --no-locale -E UTF8 --wal-segsize=1 -A trust /template
    umount -l $image/dev
    printf 'local all all trust\nhost all all all scram-sha-256\n' > $image/template/pg_hba.conf
    echo "listen_addresses = '*'" >> $image/template/postgresql.conf
    cat > $image/bin/entrypoint <<'END'
#!/bin/sh
# Reads the same settings as the entrypoint of Docker's official image.
set -eu
if [ ! -e "$PGDATA/initialized" ]; then
    password=$(cat "$POSTGRES_PASSWORD_FILE")
    cp -a /template/. "$PGDATA"
    chown postgres: "$PGDATA"
    chmod 700 "$PGDATA"
    { echo "alter role postgres password '$password';"; cat /docker-entrypoint-initdb.d/*.sql; } > /tmp/init.sql
    su -m postgres -c "$PGBIN/postgres --single -j -c exit_on_error=on postgres" < /tmp/init.sql
    touch "$PGDATA/initialized"
    sync
fi
exec su -m postgres -c "exec $PGBIN/postgres"
END
    chmod +x $image/bin/entrypoint
    finish '"Cmd": ["entrypoint"], "Env": ["PATH=/bin:'$bin'", "PGBIN='$bin'", "PGDATA=/var/lib/postgresql/data"],
        "Volumes": {"/var/lib/postgresql/data": {}}, "ExposedPorts": {"5432/tcp": {}}, "StopSignal": "SIGINT"' postgres:17
}

# Debian has no PostgREST. PHP's web server takes its place, with the same settings, port and response.
# A warning in the response would make its status 200.
postgrest() {
    begin
    php=$(cd root && echo usr/bin/php?.*) driver=$(cd root && echo usr/lib/php/*/pgsql.so)
    copy_linked "/$php" "/$driver"
    copy /usr/share/zoneinfo/UTC
    cat > $image/api.php <<'END'
<?php
$uri = trim(file_get_contents(ltrim(getenv('PGRST_DB_URI'), '@')));
$db = pg_connect("$uri?connect_timeout=20");
$role = $db ? pg_escape_identifier($db, getenv('PGRST_DB_ANON_ROLE')) : null;
$table = $db ? pg_escape_identifier($db, basename($_SERVER['REQUEST_URI'])) : null;
$rows = $db ? pg_query($db, "set role $role; select coalesce(json_agg(t), '[]') from $table t") : null;
http_response_code($rows ? 200 : 503);
echo $rows ? pg_fetch_result($rows, 0, 0) : '';
END
    finish '"Cmd": ["/'"$php"'", "-n", "-d", "display_errors=0", "-d", "extension=/'"$driver"'", "-S", "0.0.0.0:3000", "/api.php"], "User": "1000",
        "ExposedPorts": {"3000/tcp": {}}, "StopSignal": "SIGINT"' postgrest/postgrest:v12.2.8 postgrest/postgrest:v12.2.12
}

# Four servers in one layer. Each listens on $PORT, and answers as the test server does. All but nginx need 300 ms for a request.
applications() {
    begin
    jvm=/usr/lib/jvm/java-17-openjdk-$architecture
    copy_linked /usr/bin/node /usr/bin/python3 /usr/sbin/nginx $(cd root && echo usr/lib/python3.*/lib-dynload/_ssl*.so | sed 's|^|/|')
    copy /usr/share/nodejs /usr/lib/python3 $(cd root && echo usr/lib/python3.* | sed 's|^|/|')
    # Its links to documentation, certificates and sources lead nowhere.
    (cd root && cp -a --parents ".$jvm/bin" ".$jvm/lib" ".$jvm/conf" etc/java-17-openjdk image/)
    copy_linked "$jvm/lib/server/libjvm.so"
    mkdir -p $image/app $image/var/lib/nginx $image/run $image/proc
    cat > $image/app/server.js <<'END'
const body = `${require('os').hostname()} sees you`;
require('http').createServer((_, response) => setTimeout(() => response.end(body), 300)).listen(process.env.PORT);
END
    cat > $image/app/server.py <<'END'
import socket, time

def application(environment, start_response):
    time.sleep(0.3)
    body = f"{socket.gethostname()} sees you".encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
END
    cat > $image/app/nginx.conf <<'END'
daemon off;
error_log stderr;
events {}
http {
    access_log off;
    server { listen PORT; return 200 "$hostname sees you"; }
}
END
    cat > $image/app/Server.java <<'END'
import com.sun.net.httpserver.HttpServer;

public class Server {
    public static void main(String[] args) throws Exception {
        // As long as a framework needs to start.
        Thread.sleep(20_000);
        var server = HttpServer.create(new java.net.InetSocketAddress(Integer.parseInt(System.getenv("PORT"))), 100);
        byte[] body = (System.getenv("HOSTNAME") + " sees you").getBytes();
        server.setExecutor(java.util.concurrent.Executors.newCachedThreadPool());
        server.createContext("/", exchange -> {
            java.util.concurrent.locks.LockSupport.parkNanos(300_000_000);
            exchange.sendResponseHeaders(200, body.length);
            exchange.getResponseBody().write(body);
            exchange.close();
        });
        server.start();
    }
}
END
    mount -t proc proc $image/proc
    chroot $image "$jvm/bin/javac" /app/Server.java
    umount $image/proc
    common='"Env": ["PATH=/bin:/usr/bin:/usr/sbin", "PORT=80"], "WorkingDir": "/app", "ExposedPorts": {"80/tcp": {}}'
    finish "$common"', "Cmd": ["node", "server.js"]' node:1
    # Gunicorn reads $PORT itself.
    finish "$common"', "Cmd": ["python3", "-m", "gunicorn", "--threads", "16", "server"]' gunicorn:1
    finish "$common"', "StopSignal": "SIGQUIT",
        "Cmd": ["sh", "-c", "sed s/PORT/$PORT/ nginx.conf > /tmp/nginx.conf; exec nginx -c /tmp/nginx.conf"]' nginx:1
    finish "$common"', "Cmd": ["'"$jvm"'/bin/java", "-Xmx32m", "Server"]' jvm:1
}

if [ "$2" = readme ]; then
    extract bookworm nginx
    nginx
elif [ "$2" = applications ]; then
    extract bookworm nodejs,gunicorn,nginx,openjdk-17-jdk-headless
    applications
else
    extract trixie base-files,postgresql-17,php-cli,php-pgsql
    postgres
    postgrest
fi
echo "{\"schemaVersion\": 2, \"manifests\": [$(paste -sd , entries)]}" > archive/index.json
echo '{"imageLayoutVersion": "1.0.0"}' > archive/oci-layout
(cd archive && tar -cf ../images.tar -- *)
rm -rf --one-file-system root archive entries layer
