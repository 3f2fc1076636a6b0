#!/bin/sh
# Installs the Debian system of a test machine: `system.sh DIR SUITE ARCHITECTURE [PACKAGES]`. Writes to DIR: root/ (the file
# tree), kernel, initrd and key (the SSH key of root). Mount options, control groups, sysctls and AppArmor keep Debian's defaults.
set -eu
cd "$1"
suite=$2 architecture=$3
root=$PWD/root

packages=systemd,systemd-sysv,udev,dbus,kmod,apparmor,iproute2,nftables,procps,e2fsprogs,xfsprogs,btrfs-progs
packages=$packages,openssh-server,openssl,curl,ca-certificates${4:+,$4}
if [ "$architecture" = "$(dpkg --print-architecture)" ]; then
    # Needs Python, which takes minutes to install under emulation.
    packages=$packages,ufw
elif ! arch-test "$architecture" > /dev/null; then
    # Without systemd, nothing has registered the emulator that runs the packages' scripts. The caller has given this script
    # its own mount namespace.
    mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
    cat "/usr/lib/binfmt.d/qemu-$(echo "$architecture" | sed 's/arm64/aarch64/; s/amd64/x86_64/').conf" > /proc/sys/fs/binfmt_misc/register
fi
# The kernel is only unpacked: installing it would build a general initrd, which is slow to boot under emulation.
# shellcheck disable=SC2016 # mmdebstrap sets the variable
download='export APT_CONFIG=$MMDEBSTRAP_APT_CONFIG
apt-get download busybox-static $(apt-cache depends linux-image-cloud-'$architecture' | sed -n "s/.*Depends: \(linux-image-\)/\1/p")'
mmdebstrap --variant=apt --architectures="$architecture" --include="$packages" --dpkgopt=force-unsafe-io \
    --aptopt='APT::Sandbox::User "root"' --customize-hook="$download" "$suite" "$root" http://deb.debian.org/debian
dpkg-deb --fsys-tarfile linux-image-*.deb | tar -x --keep-directory-symlink -C "$root"
version=$(ls "$root/lib/modules")
depmod -b "$root" "$version"
cp "$root/boot/vmlinuz-$version" kernel

# The initrd loads the drivers of the disk and of the file system that the kernel's command line names in `fs`.
dpkg-deb -x busybox-static_*.deb busybox
mkdir -p early/dev early/new
cp "$(find busybox -type f -path '*bin/busybox')" early/busybox
for fs in ext4 xfs btrfs; do
    mkdir early/$fs
    modprobe -C /dev/null -d "$root" -S "$version" --show-depends -a virtio_pci virtio_blk crc32c_generic $fs |
        awk '$1 == "insmod" && !seen[$2]++ { print ++n + 10, $2 }' |
        while read -r number module; do xz -dcf "$module" > "early/$fs/$number.ko"; done
done
cat > early/init <<'END'
#!/busybox sh
/busybox mount -t devtmpfs dev /dev
for module in /$fs/*.ko; do /busybox insmod $module; done
/busybox mount -t $fs /dev/vda /new
/busybox umount /dev
exec /busybox switch_root /new /sbin/init
END
chmod +x early/init
(cd early && find . | busybox cpio -o -H newc) > initrd
rm -r early busybox ./*.deb

cd "$root/etc"
# The machine syncs its files as any other does, and has neither a package mirror nor a DNS server.
rm -f dpkg/dpkg.cfg.d/99mmdebstrap apt/apt.conf.d/99mmdebstrap hostname resolv.conf
: > apt/sources.list
: > machine-id
echo 'nameserver 127.0.0.1' > resolv.conf
echo '127.0.0.1 localhost' > hosts
for number in 1 2 3 4 5; do
    echo "192.0.2.$number m$number" >> hosts
    printf '[Match]\nMACAddress=52:54:00:00:00:0%s\n[Network]\nAddress=192.0.2.%s/24\nGateway=192.0.2.254\n' $number $number \
        > systemd/network/10-m$number.network
done
printf '[Match]\nMACAddress=52:54:00:00:01:00\n[Network]\nAddress=169.254.76.15/24\nLinkLocalAddressing=no\n' > systemd/network/20-ssh.network
ssh-keygen -q -t ed25519 -N '' -C test -f ../../key
install -D -m 600 ../../key.pub ../root/.ssh/authorized_keys

cat > systemd/system/booted.service <<'END'
[Unit]
Description=Report the end of the boot on the console
After=ssh.service network-online.target
Wants=network-online.target

[Service]
Type=oneshot
ExecStart=/bin/sh -c 'echo machine: booted > /dev/console'

[Install]
WantedBy=multi-user.target
END
chroot "$root" systemctl enable systemd-networkd booted
# These only use CPU time.
for unit in apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service fstrim.timer \
    xfs_scrub_all.timer getty.target; do
    ln -sf /dev/null "systemd/system/$unit"
done
