#!/bin/sh
# Boots a fresh Debian 12 with systemd in namespaces of its own, without a way to any network, and runs FOLDER/steps.sh there
# as root: `boot.sh FOLDER`. FOLDER is /test in that system. Prints the output of the steps, and ends with their exit code.
#
# The system is installed once with mmdebstrap, below target/guest, and copied into memory for each run; `boot.sh` alone only
# installs it. Nothing is left when the run ends, also if this script is killed.
set -eu

# Lists the mounted hierarchies of control groups.
hierarchies() { awk '$3 == "cgroup" || $3 == "cgroup2" { print $2 }' /proc/self/mounts; }

# Makes the control groups of the run.
make_groups() {
    for mount in $(hierarchies); do
        mkdir "$mount/$group"
        # A group of version 1 takes no process before these are set.
        for file in cpuset.cpus cpuset.mems; do
            [ ! -e "$mount/tasks" ] || [ ! -e "$mount/$file" ] || cat "$mount/$file" > "$mount/$group/$file"
        done
    done
}

# Ends all processes of the run and removes its control groups. Its mounts and devices end with the processes.
end() {
    for mount in $(hierarchies); do
        for try in $(seq 200); do
            [ -d "$mount/$group" ] || break
            # shellcheck disable=SC2046 # one word for each process
            kill -KILL $(find "$mount/$group" -name cgroup.procs -exec cat {} +) 2>/dev/null || true
            find "$mount/$group" -depth -type d -exec rmdir {} + 2>/dev/null && break
            sleep 0.05
        done
    done
}

if [ "${1:-}" = --end-after ]; then
    tail --pid="$2" -s 0.2 -f /dev/null
    group=swarmd-boot-$2
    end
    exit
fi

here=$(cd "$(dirname "$0")" && pwd)
guest=${CARGO_TARGET_DIR:-$here/../../../target}/guest
mkdir -p "$guest"
guest=$(realpath "$guest")
root=$guest/debian
exec 9> "$guest/debian.lock"
flock 9
packages=ca-certificates,systemd,systemd-sysv,dbus,iproute2,procps,curl,xz-utils,openssh-server
if ! grep -qsxF $packages "$root/complete"; then
    echo "installing Debian in $root"
    rm -rf "$root"
    mmdebstrap --variant=apt --include=$packages --dpkgopt=force-unsafe-io bookworm "$root" http://deb.debian.org/debian \
        2> "$guest/debian.log" || { tail "$guest/debian.log" >&2; exit 1; }
    echo $packages > "$root/complete"
fi
exec 9>&-
[ $# = 1 ] || exit 0
files=$(realpath "$1")

group=swarmd-boot-$$
trap end EXIT
trap 'exit 1' HUP INT TERM
setsid sh "$0" --end-after $$ > /dev/null 2>&1 < /dev/null &
make_groups
: > "$files/output"
# The process joins the groups before it makes a namespace for them, of which they become the roots.
# shellcheck disable=SC2016 # the inner shell replaces its arguments
unshare --pid --fork --mount --uts --ipc --net --propagation private sh -ec '
    for group in $1; do echo 0 > "$group/cgroup.procs"; done
    exec unshare --cgroup sh "$2" "$3" "$4"
' sh "$(hierarchies | sed "s#\$#/$group#")" "$here/process_1.sh" "$root" "$files" < /dev/null &
machine=$!
tail --pid=$machine -s 0.1 -n +1 -f "$files/output"
code=0
wait $machine || code=$?
exit $code
