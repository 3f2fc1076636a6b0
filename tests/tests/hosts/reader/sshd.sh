#!/bin/sh
# Starts the SSH server for the backups of a page. Runs in a mount namespace of its own, so that the backups below /srv
# do not reach this machine. HOME is a folder of the test.
set -eu
mount -t tmpfs tmpfs /srv
mount -t tmpfs tmpfs /run
mkdir /run/sshd
ssh-keygen -q -t ed25519 -N '' -f "$HOME/host_key"
cat > /run/sshd_config <<TEXT
HostKey $HOME/host_key
AuthorizedKeysFile $HOME/.ssh/authorized_keys
PasswordAuthentication no
StrictModes no
UsePAM no
PidFile none
Subsystem sftp internal-sftp
TEXT
exec /usr/sbin/sshd -f /run/sshd_config
