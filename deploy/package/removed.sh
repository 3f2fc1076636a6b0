# Runs after the files of the package were removed.

# Sends a signal to all processes in control groups, and waits ten seconds for their end: `end TERM GROUP...`
end() {
    signal=$1
    shift
    for try in $(seq 50); do
        pids=$(find "$@" -name cgroup.procs -exec cat {} + 2>/dev/null | sort -u)
        [ -n "$pids" ] || return 0
        # Programs may take a second SIGTERM as an order to end without care.
        if [ "$try" = 1 ] || [ "$signal" = KILL ]; then
            # shellcheck disable=SC2086 # one word for each process
            kill "-$signal" $pids 2>/dev/null || true
        fi
        sleep 0.2
    done
}

# Ends the containers, which outlive the daemon. They have control groups of their own; their supervisors and the tunnel
# are in the one of the daemon's unit.
end_containers() {
    # Privileged containers, and others with devices, have a parent of their own.
    set -- /sys/fs/cgroup/swarmd /sys/fs/cgroup/*/swarmd /sys/fs/cgroup/swarmd-devices /sys/fs/cgroup/*/swarmd-devices
    end TERM "$@"
    end KILL "$@"
    end KILL /sys/fs/cgroup/system.slice/swarmd.service /sys/fs/cgroup/systemd/system.slice/swarmd.service
    find "$@" -depth -type d -exec rmdir {} \; 2>/dev/null || true
    { printf swarmd-default > /sys/kernel/security/apparmor/.remove; } 2>/dev/null || true
}

# Deletes the tables `sw_*` of nftables. By netlink, because swarmd does not need nft, while every Debian has Perl.
# `sw_forward` stays until the next boot, like the IP forwarding that it restricts: other programs may rely on that by now.
remove_tables() {
    perl -e '
        my ($GET_TABLE, $DELETE_TABLE, $BATCH_BEGIN, $BATCH_END, $NFTABLES) = (0xa01, 0xa02, 16, 17, 10);
        my ($REQUEST, $DUMP) = (1, 0x301);
        sub message {
            my ($type, $flags, $family, $subsystem, $body) = @_;
            return pack("L S S x8 C x n", 20 + length $body, $type, $flags, $family, $subsystem) . $body;
        }
        socket(my $socket, 16, 3, 12) or exit; # AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER
        send($socket, message($GET_TABLE, $DUMP, 0, 0, ""), 0);
        my $batch = "";
        LIST: while (defined recv($socket, my $received, 65536, 0)) {
            while (length $received) {
                my $table = substr($received, 0, unpack("L", $received), "");
                last LIST if unpack("x4 S", $table) < 16; # NLMSG_DONE or NLMSG_ERROR
                # The first attribute is the name.
                my ($family, $length, $name) = unpack("x16 C x3 S x2 Z*", $table);
                next if $name !~ /^sw_/ || $name eq "sw_forward";
                $batch .= message($DELETE_TABLE, $REQUEST, $family, 0, substr($table, 20, ($length + 3) & ~3));
            }
        }
        my ($begin, $end) = map { message($_, $REQUEST, 0, $NFTABLES, "") } $BATCH_BEGIN, $BATCH_END;
        send($socket, $begin . $batch . $end, 0);
    '
}

# Deletes the accept rules that swarmd has added to chains of other firewalls, with the programs of these.
remove_accept_rules() {
    comment='swarmd: services and containers'
    for program in iptables-nft ip6tables-nft iptables-legacy; do
        # Listing a legacy table that is not in use would create it.
        [ $program != iptables-legacy ] || grep -qs filter /proc/net/ip_tables_names || continue
        $program -S 2>/dev/null | sed -n "/$comment/s/^-A/-D/p" | xargs -r -L 1 $program -w || true
    done
    nft -a list ruleset 2>/dev/null | awk -v comment="$comment" '
        $1 == "table" { table = $2 " " $3 }
        $1 == "chain" { chain = $2 }
        index($0, comment) { print table, chain, "handle", $NF }' | xargs -r -L 1 nft delete rule || true
}

# Removes the devices, routes and firewall rules of networks. Those of containers have ended with them.
remove_networks() {
    if command -v ip >/dev/null; then
        for kind in veth dummy tun wireguard; do
            ip -br link show type $kind | sed -n 's/^\(sw-[^@ ]*\).*/\1/p' | xargs -r -n 1 ip link delete 2>/dev/null || true
        done
        # The protocols of the routes to containers, and of the route that blocks the addresses of a missing tunnel.
        for protocol in 83 84; do
            for version in -4 -6; do ip $version route flush table all protocol $protocol 2>/dev/null || true; done
        done
    else
        echo "The devices and routes of swarmd stay until this machine is restarted: the command ip is not installed"
    fi
    remove_tables
    remove_accept_rules
}

# Removes the state of the node. Volumes and backups belong to the user, and stay.
purge() {
    # Not from a chroot or while an image is built: there the control groups and networks are those of the host.
    if [ -d /run/systemd/system ]; then end_containers; fi
    state=/var/lib/swarm
    if [ -r /proc/self/mountinfo ]; then
        # A disk that the user has mounted for volumes or backups stays mounted.
        awk -v state="$state/" '(index($5, "/run/swarmd/") == 1 || index($5, state) == 1) &&
            $5 != state "volumes" && $5 != state "backups" { print $5 }' /proc/self/mountinfo | sort -r \
            | while read -r mounted; do umount -l "$mounted" 2>/dev/null || true; done
    fi
    rm -rf --one-file-system /run/swarmd
    if [ -d $state ]; then
        # The pool is left out too: if it is still mounted, it has the files of volumes.
        find $state/ -mindepth 1 -maxdepth 1 ! -name volumes ! -name pool ! -name pool.img ! -name backups \
            -exec rm -rf --one-file-system {} +
        rm -f $state/volumes/.reserve.tmp
        rmdir $state/volumes $state/pool $state/backups 2>/dev/null || true
        for kept in $state/volumes $state/pool.img $state/backups; do
            [ ! -e "$kept" ] || echo "Keeping $kept: delete it if you no longer need its data"
        done
        # It also stays if it is the mount point of a disk.
        rmdir $state 2>/dev/null || true
    fi
    if [ -d /run/systemd/system ]; then remove_networks; fi
    rm -rf /etc/systemd/system/swarmd.service.d
}
