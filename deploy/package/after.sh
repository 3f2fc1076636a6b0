# Runs after the files of the package were unpacked.

add_group() {
    grep -q '^swarm:' /etc/group || getent group swarm >/dev/null || groupadd --system swarm
}

# Removes the programs and the unit of deploy/install.sh, which would hide those of the package. Not before these are
# unpacked, which fails on a full disk. The daemon goes on until it is restarted. Settings in swarmd.service.d stay.
take_over() {
    unit=/etc/systemd/system/swarmd.service
    [ -f "$unit" ] && grep -q '^ExecStart=/usr/local/bin/swarmd' "$unit" || return 0
    echo "swarmd was installed by install.sh: the package takes over, with its data, settings and containers"
    rm -f "$unit" /etc/systemd/system/multi-user.target.wants/swarmd.service
    rm -f /usr/local/bin/swarmd /usr/local/bin/swarmd-shim /usr/local/bin/swarmctl
    share=/usr/local/share
    rm -f $share/man/man1/swarmctl*.1.gz $share/man/man8/swarmd.8.gz $share/man/man8/swarmd-shim.8.gz \
        $share/bash-completion/completions/swarmctl $share/zsh/site-functions/_swarmctl \
        $share/fish/vendor_completions.d/swarmctl.fish $share/swarmd/proto/*.proto
    rmdir $share/swarmd/proto $share/swarmd 2>/dev/null || true
    for setting in "$unit".d/*.conf; do
        if [ -f "$setting" ] && grep -q /usr/local/bin/swarmd "$setting"; then
            sed -i 's#/usr/local/bin/swarmd#/usr/bin/swarmd#g' "$setting"
            echo "changed $setting: the program is /usr/bin/swarmd now"
        fi
    done
}

# Starts the daemon, or replaces a running one: containers go on. Does not wait for long: a node whose state cannot be
# opened must not stop the package manager.
start_daemon() {
    [ -d /run/systemd/system ] || return 0
    systemctl daemon-reload
    systemctl is-enabled --quiet swarmd || systemctl is-active --quiet swarmd || return 0
    if ! /usr/bin/swarmd --check-host >/dev/null; then
        echo "swarmd was not started. When that is mended: systemctl start swarmd" >&2
        return 0
    fi
    timeout 60 systemctl restart swarmd || {
        echo "swarmd is not ready yet. Its log: journalctl -u swarmd" >&2
        return 0
    }
}

# Offers the commands under Docker's name too, where no docker is. A package of Docker replaces the link.
offer_docker() {
    # A link of install.sh may lead to programs that were removed.
    [ -e /usr/local/bin/docker ] || rm -f /usr/local/bin/docker
    command -v docker >/dev/null || ln -sf swarmctl /usr/bin/docker
}
