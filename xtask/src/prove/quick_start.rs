//! The ring `machines`: the README's quick start on a fresh Debian 12, the self-test, `exec`, a health check, the
//! journal, a floating address and a reboot.

use anyhow::{Result, ensure};

use super::reader::{self, Reader};
use super::testbed::{SLOW_HEARTBEAT, Testbed};
use crate::machine::system::System;

/// A task gets requests only after its health check has succeeded. The first task fails, which uses up the only restart
/// attempt: the service survives the reboot only if that uses none.
const CHECKED_SERVICE: &str = "mkdir -m 777 /srv/checked
    swarmctl service create -d --no-resolve-image --name checked -p 8080:80 \
    --health-cmd 'wget -qO /tmp/checked http://127.0.0.1' --health-start-period 15m --health-start-interval 2s \
    --health-interval 5m --health-timeout 5m --restart-condition on-failure --restart-max-attempts 1 --restart-delay 1s \
    --mount type=bind,src=/srv/checked,dst=/state nginx:1 sh -c 'mkdir /state/failed && exit 1; exec /usr/sbin/nginx'";
const CHECKED_RESPONDS: &str =
    "curl -fsS -m 20 http://10.0.0.1:8080; swarmctl exec checked grep nginx /tmp/checked";

/// Writes a line, a long one that is sent in two parts, and a label with two lines.
const JOURNAL_SERVICE: &str = r#"swarmctl service create -d --no-resolve-image --name journal --restart-condition none \
    --log-driver journald --log-opt tag=shop --log-opt labels=note --container-label "note=$(printf 'a\nb')" \
    nginx:1 sh -c 'echo hello; printf "%20000s\n" end'"#;
const JOURNAL_HAS_LINES: &str = r#"journalctl -t shop -o json MESSAGE=hello | grep -F '"NOTE":"a\nb"'
    journalctl -t shop -o cat --all CONTAINER_PARTIAL_ORDINAL=2 CONTAINER_PARTIAL_LAST=true | grep -c ' end$'"#;

/// systemd-networkd removes addresses that it has not configured. Prints the longest gap in seconds of the machine's own clock,
/// which a busy host does not stretch.
const RESTART_NETWORK: &str = r#"ip -o -ts monitor address > /root/addresses &
    for command in 'systemctl restart systemd-networkd' "networkctl reconfigure $(ip -br addr show to 10.0.0.1 | cut -d' ' -f1)"; do
        $command; sleep 3; ip -o addr | grep -q ' 10.0.0.50/32 '
    done
    kill $!
    awk -F'[]T:]' '/ 10.0.0.50.32 / {
        now = $2 * 3600 + $3 * 60 + $4
        if (/Deleted/) lost = now; else if (lost) { gap = (now - lost + 86400) % 86400; if (gap > most) most = gap; lost = 0 }
    } END { print most + 0 }' /root/addresses"#;
const ADDRESS_RESPONDS: &str = "curl -fsS -m 20 http://10.0.0.50:8080";

/// Stand-ins for a VPN, which records the state of the daemon when it stops, and for a file server that takes its time.
const OTHER_UNITS: &str = r#"cd /etc/systemd/system
    printf '%s\n' '[Service]' 'Type=oneshot' 'RemainAfterExit=yes' 'ExecStart=true' \
        'ExecStop=-sh -c "systemctl is-active swarmd > /root/at-stop"' '[Install]' 'WantedBy=multi-user.target' > tailscaled.service
    printf '%s\n' '[Unit]' 'After=network-online.target' '[Service]' 'Type=oneshot' 'ExecStart=sleep 2' > file-server.service
    echo 'tmpfs /srv/remote tmpfs _netdev,x-systemd.requires=file-server.service' >> /etc/fstab
    systemctl enable --now tailscaled"#;
const ARE_ORDERED: &str = r#"grep -x inactive /root/at-stop
    mounted=$(systemctl show --value -p ActiveEnterTimestampMonotonic srv-remote.mount)
    test "$mounted" -gt 0; test "$mounted" -lt "$(systemctl show --value -p ExecMainStartTimestampMonotonic swarmd)""#;

pub fn run(bed: &Testbed) -> Result<()> {
    let mut steps = reader::steps("README.md")?;
    // A machine with a clock of its own cannot have a peer. The tutorial and the ring `hosts` run `join`.
    steps.retain(|step| step.host == "m1");
    let install = reader::position(&steps, "apt install")?;
    let init = reader::position(&steps, "swarmctl init")?;
    let request = reader::position(&steps, "curl -sI --cacert")?;
    let [machine] = bed.boot([System { has_own_time: true, ..System::DEBIAN_12 }])?;
    bed.step("set the README's address, and copy the package");
    machine.ok("sed -i s/192.0.2/10.0.0/ /etc/systemd/network/10-m1.network; networkctl reload")?;
    machine.until_ok("ip route get 10.1.0.1 | grep 'via 10.0.0.254 .* src 10.0.0.1 '")?;
    machine.put(&bed.deb)?;
    let mut reader = Reader::new(bed);
    for (index, step) in steps.iter().enumerate() {
        reader.follow(&machine, step)?;
        if index == install {
            machine.until_ok("systemctl is-active swarmd")?;
            bed.self_test(&machine)?;
            bed.load_images(&machine, "readme")?;
        } else if index == init {
            machine.ok(SLOW_HEARTBEAT)?;
        }
    }

    bed.step("exec");
    let cgroup = machine.ok("swarmctl exec web cat /proc/self/cgroup")?;
    ensure!(cgroup == "0::/\n", "the process is not in the container's cgroup and its namespace: {cgroup}");
    bed.step("a sysctl that this kernel hides in a user namespace");
    let set = machine
        .ok("swarmctl run --rm --sysctl net.core.somaxconn=77 nginx:1 cat /proc/sys/net/core/somaxconn")?;
    ensure!(set == "77\n", "the sysctl is {set}");
    bed.step("a health check and a restart");
    machine.ok(CHECKED_SERVICE)?;
    machine.until_ok(CHECKED_RESPONDS)?;
    bed.step("the log driver journald");
    machine.ok(JOURNAL_SERVICE)?;
    machine.until_ok(JOURNAL_HAS_LINES)?;

    bed.step("a floating address, and a restart of systemd-networkd");
    machine.ok("swarmctl address add 10.0.0.50")?;
    let gap: f64 = machine.ok(RESTART_NETWORK)?.trim().parse()?;
    ensure!(gap < 1.0, "the floating address was missing for {gap} s");
    machine.ok(ADDRESS_RESPONDS)?;

    bed.step("reboot");
    machine.ok(OTHER_UNITS)?;
    machine.reboot()?;
    reader.follow(&machine, &steps[request])?;
    bed.step("the daemon stopped before the VPN, and started after the remote file system");
    machine.ok(ARE_ORDERED)?;
    bed.step("the service without restart attempts runs again");
    machine.until_ok(CHECKED_RESPONDS)?;
    machine.until_ok(ADDRESS_RESPONDS).map(drop)
}
