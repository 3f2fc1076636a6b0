#!/bin/sh
# Closes published ports with ufw, firewalld, iptables and nft, as an administrator does. `packages.sh --firewalls` runs it as root on
# a fresh Debian, in a folder with dist/, image.tar (a web server) and debs/ (the packages of the firewalls).
set -eu
export DEBIAN_FRONTEND=noninteractive
fail() { echo "FAILED: $*"; nft list ruleset; journalctl --no-pager -u swarmd -n 20; exit 1; }
quiet() { "$@" > log 2>&1 || { cat log; fail "$*"; }; }

# Two clients in a namespace of their own.
ip netns add client
ip link add eth0 type veth peer name eth0 netns client
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
for client in 2 3; do ip -n client address add 10.0.0.$client/24 dev eth0; done
ip -n client link set eth0 up

# Prints CLIENT:PORT for each client that gets no answer at the port of the service (8080) or of the container (8081).
closed() {
    for client in 2 3; do
        for port in 8080 8081; do
            ip netns exec client curl -fs -o /dev/null --connect-timeout 0.5 -m 20 --interface 10.0.0.$client http://10.0.0.1:$port/ ||
                echo $client:$port &
        done
    done | sort | xargs
}

# Runs the commands after the first argument, which is the output of `closed` two seconds later.
after() {
    wanted=$1
    shift
    for command in "$@"; do quiet sh -c "$command"; done
    sleep 2
    found=$(closed)
    [ "$found" = "$wanted" ] || fail "after $*: closed are '$found', not '$wanted'"
    echo "ok: $*"
}

# Arguments: the commands for a default of deny, to allow port 8081, to deny port 8080, to deny the client 10.0.0.3, and to remove it all.
firewall() {
    after "" "$1" "$2"
    after "2:8080 3:8080" "swarmctl update --published-ports=strict"
    after "" "swarmctl update --published-ports=firewall"
    after "2:8080 3:8080" "$3"
    after "2:8080 3:8080 3:8081" "$4"
    after "" "swarmctl update --published-ports=open"
    swarmctl check | grep '8080/tcp.* would close' || fail "check does not name the port"
    after "" "$5" "swarmctl update --published-ports=firewall"
}

# This system kills a unit 200 ms after SIGTERM, and firewalld would leave its rules behind.
mkdir -p /etc/systemd/system/firewalld.service.d
printf '[Service]\nTimeoutStopSec=60\n' > /etc/systemd/system/firewalld.service.d/stop.conf
quiet apt-get install -y ./debs/*.deb
quiet firewall-cmd --state
quiet systemctl disable --now firewalld
! nft list tables | grep firewalld || fail "firewalld has left its rules"
quiet apt-get install -y ./dist/swarmd_*.deb
quiet swarmctl init --advertise-addr 10.0.0.1
quiet swarmctl image load -i image.tar
quiet swarmctl service create --name web --publish 8080:80 web /busybox httpd -f -p 80 -h /
after "" "swarmctl run -d -p 8081:80 web /busybox httpd -f -p 80 -h /"
after "2:8080 2:8081 3:8080 3:8081" "iptables -A INPUT -i lo -j ACCEPT && iptables -P INPUT DROP"
after "" "swarmctl update --published-ports=firewall"
after "" "iptables -P INPUT ACCEPT && iptables -F INPUT"

for program in iptables-nft iptables-legacy; do
    firewall "$program -A INPUT -i lo -j ACCEPT && $program -P INPUT DROP" "$program -A INPUT -p tcp --dport 8081 -j ACCEPT" \
        "$program -A INPUT -p tcp --dport 8080 -j DROP" "$program -I INPUT -s 10.0.0.3 -j REJECT" \
        "$program -P INPUT ACCEPT && $program -F INPUT"
done
firewall "nft 'table inet filter { chain input { type filter hook input priority 0; policy drop; iif lo accept; }; }'" \
    "nft add rule inet filter input tcp dport 8081 accept" "nft add rule inet filter input tcp dport 8080 drop" \
    "nft insert rule inet filter input ip saddr 10.0.0.3 drop" "nft delete table inet filter"
firewall "ufw default deny && ufw --force enable" "ufw allow 8081/tcp" "ufw deny 8080" "ufw prepend deny from 10.0.0.3" "ufw disable"
firewall "systemctl start firewalld" "firewall-cmd --add-port=8081/tcp" \
    "firewall-cmd --add-rich-rule 'rule port port=8080 protocol=tcp drop'" "firewall-cmd --zone=drop --add-source=10.0.0.3" \
    "systemctl stop firewalld"

echo "a rule that cannot be evaluated"
after "" "iptables -A INPUT -p tcp --dport 8080 -m mac --mac-source 02:00:00:00:00:01 -j DROP"
! swarmctl check > log || fail "check does not fail"
grep 'cannot be evaluated.*8080/tcp' log || fail "check does not name the rule"
echo "all is well"
