#!/bin/sh
# Installs swarmd on this machine, or removes it. Run as root. Works alone, too: curl -fsSL URL/install.sh | sh
set -eu

# Where `cargo xtask dist --url URL` says that its files will be served.
default_url=

usage() {
    cat <<'TEXT'
install.sh [--from DIR | --url URL] [--docker-socket PATH] [--no-start]
                                        install swarmd, swarmd-shim and swarmctl, and start the service
install.sh --uninstall                  stop the service and remove what was installed

  --from DIR    where the three programs are [default: beside this script, or ../target/release]
  --url URL     download them from there; the folder has the files that `cargo xtask dist` makes
  --docker-socket PATH
                answer clients of Docker's API there, e.g. /var/run/docker.sock where no Docker runs; an
                upgrade keeps it, an empty PATH ends it
  --no-start    do not enable and start the service
TEXT
}

programs="swarmd swarmd-shim swarmctl"

say() { echo "install.sh: $*"; }
fail() { say "$*" >&2; exit 1; }
has() { command -v "$1" >/dev/null 2>&1; }
has_systemd() { [ -d /run/systemd/system ]; }

# The folder of this script; nothing if the shell reads it from a pipe.
script_folder() {
    case $0 in
        *install*.sh) if [ -f "$0" ]; then cd "$(dirname "$0")" && pwd; fi ;;
    esac
}

fetch() {
    if has curl; then curl -fsSL -o "$2" "$1"
    elif has wget; then wget -q -O "$2" "$1"
    else fail "downloading needs curl or wget"
    fi || fail "download $1: failed; nothing was changed"
}

# Downloads the archive for this architecture, compares its sum, and unpacks it. Sets `from`.
download() {
    url=${url%/}
    for tool in sha256sum tar xz; do has $tool || fail "unpacking needs $tool: install it and try again"; done
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT
    trap 'exit 1' HUP INT TERM
    fetch "$url/SHA256SUMS" "$scratch/SHA256SUMS"
    archive=$(sed -n "s/^[0-9a-f]\{64\}  \(swarmd-.*-$(uname -m)-linux\.tar\.xz\)\$/\1/p" "$scratch/SHA256SUMS" | tail -n 1)
    [ -n "$archive" ] || fail "$url/SHA256SUMS lists no programs for $(uname -m); nothing was changed"
    say "downloading $url/$archive"
    fetch "$url/$archive" "$scratch/$archive"
    (cd "$scratch" && grep "  $archive\$" SHA256SUMS | sha256sum -c >/dev/null 2>&1) \
        || fail "$archive is not what SHA256SUMS says: the download is incomplete or was changed; nothing was changed here, try again"
    (cd "$scratch" && xz -dc "$archive" | tar -xf -) || fail "unpack $archive: failed; nothing was changed"
    from=$scratch/${archive%.tar.xz}
}

# Finds the programs and the unit. Sets `from` and `unit_source`.
find_programs() {
    if [ -z "$from" ] && [ -z "$url" ]; then
        if [ -n "$here" ] && [ -x "$here/swarmd" ]; then from=$here
        elif [ -n "$default_url" ]; then url=$default_url
        elif [ -n "$here" ]; then from=$here/../target/release
        else fail "say where the files of \`cargo xtask dist\` are: curl -fsSL URL/install.sh | sh -s -- --url URL"
        fi
    fi
    if [ -n "$url" ]; then download; fi
    for program in $programs; do
        [ -x "$from/$program" ] || fail "$from/$program is missing: cargo build --release -p swarm-node -p swarm-worker-shim -p swarm-ctl"
    done
    for unit_source in "$from/swarmd.service" "$here/swarmd.service"; do
        [ ! -f "$unit_source" ] || return 0
    done
    fail "swarmd.service is missing in $from"
}

# Looks for reasons against an installation before anything is changed.
look_at_host() {
    # A package has its programs in /usr/bin, which come after those of this script.
    if [ -e /lib/systemd/system/swarmd.service ] || [ -e /usr/lib/systemd/system/swarmd.service ]; then
        fail "swarmd was installed here by a package: install the new package instead (apt install ./swarmd_….deb, dnf install ./swarmd-….rpm); nothing was changed"
    fi
    "$from/swarmd" --check-host || fail "nothing was changed"
}

add_group() {
    if grep -q '^swarm:' /etc/group || { has getent && getent group swarm >/dev/null; }; then return; fi
    if has groupadd; then groupadd --system swarm; else addgroup -S swarm; fi
    say "made the group swarm: its members may talk to the daemon, which is as good as being root"
}

# In the packages `swarmctl` is a link to `swarmd`, which is both programs.
is_one_program() { [ "$(readlink "$from/swarmctl")" = swarmd ]; }

put_aside() {
    aside=$bin/.$1.new
    # Writing to a link that an interrupted installation left would change the program behind it.
    rm -f "$aside"
    if [ "$1" = swarmctl ] && is_one_program; then ln -s swarmd "$aside"
    else install -m 0755 "$from/$1" "$aside"
    fi
}

install_all() {
    find_programs
    if [ -z "$root" ]; then look_at_host; add_group; fi
    mkdir -p "$bin" "$(dirname "$unit")"
    # All aside, then renamed: a program that is running can be replaced, and a full disk leaves the old ones.
    for program in $programs; do
        put_aside "$program" || {
            for program in $programs; do rm -f "$bin/.$program.new"; done
            fail "write the programs to $bin: failed; no program was changed"
        }
    done
    # At no time may `swarmctl` be a link to a `swarmd` that is only the daemon.
    if is_one_program; then order=$programs; else order="swarmctl swarmd swarmd-shim"; fi
    for program in $order; do
        mv "$bin/.$program.new" "$bin/$program"
        say "installed $bin/$program"
    done
    if [ -z "$root" ] && ! has docker; then
        ln -sf swarmctl "$bin/docker"
        say "installed $bin/docker: the same program, which has Docker's commands then"
    fi
    if [ -d "$from/share" ]; then
        mkdir -p "$share"
        cp -R "$from/share/." "$share/"
        say "installed manual pages, .proto files, and completion for bash, zsh and fish in $share"
    fi
    install -m 0644 "$unit_source" "$unit"
    say "installed $unit"
    if [ "$change_socket" = yes ]; then set_docker_socket; fi
    if [ -n "$root" ] || [ "$start" = no ]; then return; fi
    if ! has_systemd; then
        say "systemd does not run here: start $bin/swarmd as you start other daemons"
        return
    fi
    systemctl daemon-reload
    systemctl enable --quiet swarmd
    # also when it ran before, so that the new program is used; its containers go on
    systemctl restart swarmd
    say "swarmd runs; next: swarmctl init, or swarmctl join"
}

set_docker_socket() {
    rm -f "$socket_setting"
    if [ -z "$socket" ]; then return; fi
    mkdir -p "$unit.d"
    printf '[Service]\nEnvironment="SWARMD_DOCKER_SOCKET=%s"\n' "$socket" > "$socket_setting"
    say "installed $socket_setting: Docker's API on $socket"
}

# Those of containers that still run stay.
remove_cgroups() {
    for dir in /sys/fs/cgroup/swarmd /sys/fs/cgroup/*/swarmd; do
        if [ -d "$dir" ]; then find "$dir" -depth -type d -exec rmdir {} \; 2>/dev/null || true; fi
    done
}

# Ends the process that serves domains: without the daemon it would keep ports 80 and 443. As in package/removing.sh.
end_https() {
    for pid in $(find /sys/fs/cgroup/system.slice/swarmd.service /sys/fs/cgroup/systemd/system.slice/swarmd.service \
        -name cgroup.procs -exec cat {} + 2>/dev/null); do
        if [ "$(cat "/proc/$pid/comm" 2>/dev/null)" = swarmd-https ]; then kill "$pid" || true; fi
    done
}

uninstall_all() {
    if [ -z "$root" ] && has_systemd && [ -e "$unit" ]; then
        systemctl disable --now --quiet swarmd
        end_https
        say "stopped swarmd; containers that run and the tunnel between them (swarmd-tunnel) go on until they are ended or the machine stops"
    fi
    rm -f "$unit" "$socket_setting"
    rmdir "$unit.d" 2>/dev/null || true
    for program in $programs; do rm -f "$bin/$program"; done
    if [ "$(readlink "$bin/docker")" = swarmctl ]; then rm -f "$bin/docker"; fi
    rm -f "$share"/man/man1/swarmctl*.1.gz "$share/man/man8/swarmd.8.gz" "$share/man/man8/swarmd-shim.8.gz" \
        "$share/bash-completion/completions/swarmctl" "$share/zsh/site-functions/_swarmctl" \
        "$share/fish/vendor_completions.d/swarmctl.fish" "$share"/swarmd/proto/*.proto
    rmdir "$share/swarmd/proto" "$share/swarmd" 2>/dev/null || true
    if [ -z "$root" ] && has_systemd; then systemctl daemon-reload; fi
    [ -n "$root" ] || remove_cgroups
    say "removed $programs and the unit; kept: /var/lib/swarm (the state of this node), the group swarm"
}

# Called in the last line, so that a script that was downloaded in part does nothing.
main() {
    here=$(script_folder)
    from= url= socket= change_socket=no start=yes action=install
    while [ $# -gt 0 ]; do
        case $1 in
            --from) from=${2:?--from needs a directory}; shift ;;
            --url) url=${2:?--url needs an address}; shift ;;
            --docker-socket) socket=${2?--docker-socket needs a path}; change_socket=yes; shift ;;
            --no-start) start=no ;;
            --uninstall) action=uninstall ;;
            -h | --help) usage; exit 0 ;;
            *) usage >&2; exit 2 ;;
        esac
        shift
    done
    # DESTDIR puts everything below another root, to look at or to make a package of.
    root=${DESTDIR:-}
    [ -n "$root" ] || [ "$(id -u)" = 0 ] || fail "only root may do this: sudo sh install.sh, or … | sudo sh"
    bin=$root/usr/local/bin
    share=$root/usr/local/share
    unit=$root/etc/systemd/system/swarmd.service
    socket_setting=$unit.d/docker-socket.conf
    "${action}_all"
}

main "$@"
