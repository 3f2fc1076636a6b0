#!/bin/sh
# Installs, upgrades and removes swarmd on a fresh Debian with systemd, as its users do. packages.sh runs it there as root, in a
# folder with dist/ (the files of `cargo xtask dist`), newer/ (a newer .deb), image.tar (a web server), a static busybox and, if
# the host of a release is to be taken over, release/ (its programs, unit and install.sh).
set -eu
export DEBIAN_FRONTEND=noninteractive
old=$(echo ./dist/swarmd_*.deb)
new=$(echo ./newer/swarmd_*.deb)

fail() { echo "FAILED: $*"; journalctl --no-pager -u swarmd -n 20; exit 1; }
now() { cut -d. -f1 /proc/uptime; }
step() { echo "== $(($(now) - started)) s: $*"; }
started=$(now)

# Repeats a command until it succeeds. The time is only for what hangs.
until_ok() {
    end=$(($(now) + 120))
    until "$@" >/dev/null 2>&1; do
        [ "$(now)" -lt $end ] || fail "$* does not succeed: $("$@" 2>&1)"
        sleep 0.2
    done
}

# Runs a package manager, whose output only failures need.
quiet() { "$@" > log 2>&1 || { cat log; fail "$*"; }; }

daemon() { systemctl show -p MainPID --value swarmd; }
answers() { curl -fsS -m 20 http://127.0.0.1:8080/; }
# The server has a child process for each request: the oldest one is the container's.
container() { pgrep -o -f '^/busybox httpd -f -p 80'; }

serve() {
    swarmctl init --advertise-addr 10.0.0.1
    swarmctl image load -i image.tar
    swarmctl service create --detach --name web --publish 8080:80 web /busybox httpd -f -p 80 -h /
    until_ok answers
}

# Runs a command while requests go on. None may be lost, the daemon is replaced once, and the container stays.
under_requests() {
    before=$(container)
    replaced=$(daemon)
    : > lost
    while :; do answers >/dev/null 2>>lost || echo "lost at $(now) s" >>lost; sleep 0.1; done &
    requests=$!
    quiet "$@"
    until_ok swarmctl node ls
    sleep 1
    kill $requests
    wait $requests 2>/dev/null || true
    [ ! -s lost ] || fail "requests were lost: $(cat lost)"
    [ "$(container)" = "$before" ] || fail "the container was replaced"
    [ "$(daemon)" != "$replaced" ] || fail "the daemon was not replaced"
    [ "$(readlink "/proc/$(daemon)/exe")" = /usr/bin/swarmd ] || fail "another program runs: $(readlink "/proc/$(daemon)/exe")"
}

# There is no other network device. The kernel may have no dummy devices.
ip link add eth0 type veth peer name cable
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip link set cable up

step install
quiet apt-get install -y "$old"
step "swarmctl init, and a service"
serve
first=$(($(now) - started))
echo "from apt install to the first answer: $first s"
getent group swarm || fail "there is no group swarm"
for file in bash-completion/completions/swarmctl man/man1/swarmctl.1.gz man/man8/swarmd.8.gz swarmd/proto/control.proto; do
    [ -s /usr/share/$file ] || fail "/usr/share/$file is missing"
done
systemctl is-enabled swarmd

step "a service that mounts Docker's socket gets one"
socket=/var/run/docker.sock
[ ! -e $socket ] || fail "the host has $socket"
quiet swarmctl service create --detach --name agent --stop-grace-period 1s --mount type=bind,src=$socket,dst=$socket web /busybox sleep 1d
grep "admin access" log || fail "the rights by the socket are not named"
agent_lists_services() { curl -fsS -m 20 --unix-socket "/proc/$(pgrep -f '^/busybox sleep 1d')/root$socket" http://docker/services | grep '"agent"'; }
until_ok agent_lists_services

step "upgrade under requests, with swarmctl over ssh"
mkdir -p -m 0700 /root/.ssh
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
under_requests swarmctl upgrade --ssh m1=root@10.0.0.1 --ssh-option StrictHostKeyChecking=accept-new "$new"
cat log
dpkg -s swarmd | grep '^Version'
until_ok agent_lists_services
swarmctl service rm agent
step "an older package over a newer one, under requests"
under_requests apt-get install -y --allow-downgrades "$old"

step remove
quiet apt-get remove -y swarmd
[ "$(daemon)" = 0 ] || fail "the daemon runs"
answers || fail "the container was ended"
[ -d /var/lib/swarm ] || fail "the data is gone"
step "install again: the data is used"
before=$(container)
quiet apt-get install -y "$new"
until_ok swarmctl service ps web
[ "$(container)" = "$before" ] || fail "the container was replaced"

step purge
swarmctl run --rm -v kept:/data web /busybox touch /data/rows
quiet apt-get purge -y swarmd
! container || fail "the container runs"
[ -e /var/lib/swarm/volumes/kept/_data/rows ] || fail "the volume is gone"
rm -rf /var/lib/swarm/volumes /var/lib/swarm/backups
rmdir /var/lib/swarm || fail "more than volumes and backups is left"
for path in /var/lib/swarm /run/swarmd /etc/default/swarmd /sys/fs/cgroup/swarmd /sys/fs/cgroup/*/swarmd; do
    [ ! -e "$path" ] || fail "$path is left"
done
! ip -br link | grep '^sw-' || fail "devices are left"
! pgrep -l swarmd || fail "processes are left"

if [ -d release ]; then
    step "a host of a release is taken over"
    # The shell remembers where programs were.
    hash -r
    sh release/install.sh --from release --docker-socket /var/run/docker.sock
    serve
    under_requests apt-get install -y "$new"
    [ -S /var/run/docker.sock ] || fail "the setting for Docker's socket is gone"
    [ ! -e /usr/local/bin/swarmctl ] && [ ! -e /etc/systemd/system/swarmd.service ] || fail "parts of install.sh are left"
fi
step "all is well"
