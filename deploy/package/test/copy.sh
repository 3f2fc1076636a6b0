#!/bin/sh
# Installs, upgrades and removes the .deb in a copy of this machine's root, of which nothing stays, and prints what each step
# called of systemctl and what is there afterwards. Arguments: an empty folder for the copy, and one with old.deb, new.deb
# and release/ (programs with install.sh). Runs as root in mount and network namespaces of its own.
set -eu

if [ $# = 2 ]; then
    copy=$1 files=$2
    mount -t tmpfs tmpfs "$copy"
    mkdir "$copy/root"
    # A part of the root may be a file system of its own.
    for part in "" /usr /var /etc; do
        [ -z "$part" ] || mountpoint -q "$part" || continue
        layers=$copy/layers$(echo "$part" | tr / -)
        mkdir -p "$layers/upper" "$layers/work"
        mount -t overlay overlay -o "lowerdir=$part/,upperdir=$layers/upper,workdir=$layers/work" "$copy/root$part"
    done
    mount --rbind /dev "$copy/root/dev"
    mount --bind "$files" "$copy/root/mnt"
    cp "$0" "$copy/root/steps.sh"
    exec chroot "$copy/root" sh /steps.sh
fi

export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
mkdir -p /run/systemd/system /usr/local/bin /dpkg/info /dpkg/updates /dpkg/triggers
touch /dpkg/status /dpkg/available /calls
cat > /usr/local/bin/systemctl <<'TEXT'
#!/bin/sh
case $1 in
    # Makes the links of an enabled unit, for deb-systemd-helper.
    --root=*) exec /usr/bin/systemctl "$@" ;;
    start | restart | stop) echo "$1" >> /calls ;;
esac
TEXT
chmod 0755 /usr/local/bin/systemctl

# With a database of its own: that of this machine takes seconds to read.
package() { dpkg --admindir /dpkg --force-depends --no-triggers "$@" > /log 2>&1 || { cat /log; exit 1; }; }

# Prints the calls of systemctl, and which of these files exist.
report() {
    echo "$1:" $(cat /calls)
    : > /calls
    while read -r path name; do
        if [ -e "$path" ] || [ -L "$path" ]; then echo "  $name"; fi
    done <<'TEXT'
/usr/local/bin/swarmd program of install.sh
/etc/systemd/system/swarmd.service unit of install.sh
/usr/bin/swarmd program of the package
/lib/systemd/system/swarmd.service unit of the package
/etc/systemd/system/multi-user.target.wants/swarmd.service starts with the machine
/etc/systemd/system/swarmd.service.d/docker-socket.conf setting of install.sh
/etc/default/swarmd settings
/var/lib/swarm/data data
/var/lib/swarm/volumes/db/_data/rows volume
/var/lib/swarm/pool.img pool
/var/lib/swarm/backups/last backup
TEXT
    for path in /usr/local/bin /usr/bin; do
        if [ -e "$path/swarmctl" ]; then echo "  $("$path/swarmctl")"; fi
    done
}

sed -i /^swarm:/d /etc/group /etc/gshadow
# Two programs fit on this disk, which must stay as it is.
mount -t tmpfs -o size=8k tmpfs /usr/local/bin
if sh /mnt/release/install.sh --from /mnt/release > /log 2>&1; then echo "installed on a full disk"; fi
grep -q "no program was changed" /log || cat /log
ls -A /usr/local/bin
umount /usr/local/bin
sh /mnt/release/install.sh --from /mnt/release --docker-socket /run/docker.sock > /log
# `systemctl enable`, which the stand-in leaves out
mkdir -p /var/lib/swarm /etc/systemd/system/multi-user.target.wants
ln -s /etc/systemd/system/swarmd.service /etc/systemd/system/multi-user.target.wants/
touch /var/lib/swarm/data
report "installed by install.sh"
package -i /mnt/old.deb
report "package"
grep -q ^swarm: /etc/group
echo SWARMD_LOG=debug >> /etc/default/swarmd
package -i /mnt/new.deb
report "newer package"
package -i /mnt/old.deb
report "older package"
grep -q ^SWARMD_LOG=debug /etc/default/swarmd
# The process that serves domains outlives the daemon, and ends with the package.
mount -t proc proc /proc
unit=/sys/fs/cgroup/system.slice/swarmd.service
mkdir -p "$unit/work"
cp "$(command -v sleep)" /swarmd-https
cp /swarmd-https /swarmd-shim
/swarmd-https 20 & https=$!
/swarmd-shim 20 & shim=$!
printf '%s\n' $https $shim > "$unit/work/cgroup.procs"
package -r swarmd
report "removed"
# One that was ended returns the number of the signal.
if wait $https; then echo "  process for HTTPS"; fi
if [ -e "/proc/$shim" ]; then echo "  process of a container"; fi
kill $shim
wait $shim || true
rm -r "$unit"
umount /proc
# Data on a disk of its own: it stays mounted.
mount -t tmpfs tmpfs /var/lib/swarm
mkdir -p /var/lib/swarm/volumes/db/_data /var/lib/swarm/backups
(cd /var/lib/swarm && touch data volumes/db/_data/rows pool.img backups/last)
package -P swarmd
report "purged"
grep Keeping /log
umount /var/lib/swarm
rm -r /var/lib/swarm
rm -r /run/systemd
package -i /mnt/new.deb
report "installed without systemd"
