//! A group of test machines, `m1` to `m5`, and the Ethernet hub that connects them. Machine `mN` has the address `192.0.2.N`.
//!
//! The machines reach only each other. The hub is a qemu process without a CPU, which exchanges frames with them as UDP
//! datagrams. These and the forwarded SSH ports use a loopback address that only this group has, so groups do not collide.

use std::fs::{self, File};
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, bail, ensure};

use super::Machine;
use super::qemu::{Lifetime, Qemu};
use super::system::System;
use crate::architecture::Architecture;
use crate::{package, program};

pub const NAMES: [&str; 5] = ["m1", "m2", "m3", "m4", "m5"];

/// The number of a machine is added to each of these. They are below the range of ephemeral ports.
const SSH_PORT: u16 = 22200;
const MACHINE_PORT: u16 = 22210;
const HUB_PORT: u16 = 22220;

/// The first ones save CPU time: with `norandmaps`, qemu can reuse its translation of a program. The others keep a boot from
/// failing while the host is too busy to run the emulator.
const KERNEL_OPTIONS: &str = "quiet mitigations=off norandmaps cryptomgr.notests no_timer_check nosoftlockup \
    systemd.default_timeout_start_sec=900 systemd.service_watchdogs=0";

pub struct Network {
    directory: PathBuf,
    lifetime: Lifetime,
    loopback: Ipv4Addr,
}

impl Network {
    /// Opens the group in a directory, or creates it.
    pub fn open(directory: &Path, lifetime: Lifetime) -> Result<Network> {
        let file = directory.join("loopback");
        fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))?;
        let _lock = lock(directory)?;
        if !file.exists() {
            let is_empty = fs::read_dir(directory)?.next().is_none();
            ensure!(is_empty, "{} contains other files: choose an empty directory", directory.display());
            fs::write(&file, free_address()?.to_string()).context("store the loopback address")?;
        }
        let loopback = fs::read_to_string(&file)?.parse().context("read the loopback address")?;
        Ok(Network { directory: directory.to_owned(), lifetime, loopback })
    }

    fn qemu(&self, name: &str) -> Qemu {
        Qemu { directory: self.directory.join(name), lifetime: self.lifetime }
    }

    /// Returns a machine that was created before.
    pub fn machine(&self, name: &str) -> Result<Machine> {
        let (number, qemu) = (number(name)?, self.qemu(name));
        ensure!(qemu.is_defined(), "there is no machine {name} in {}", self.directory.display());
        Ok(Machine { name: name.to_owned(), qemu, ssh: (self.loopback, SSH_PORT + number).into() })
    }

    /// Switches a machine on. If it does not exist yet, creates it with a fresh copy of `system`.
    pub fn start(&self, name: &str, system: System) -> Result<Machine> {
        let (number, qemu) = (number(name)?, self.qemu(name));
        if !qemu.is_defined() {
            let disk = system.prepare()?;
            fs::create_dir_all(&qemu.directory).context("create the directory of a machine")?;
            let mut copy = Command::new("cp");
            copy.arg("--sparse=always")
                .args(["kernel", "initrd", "key"].map(|file| disk.with_file_name(file)));
            program::show(copy.arg(disk).arg(&qemu.directory))?;
            qemu.define(&self.machine_command(number, system))?;
        }
        self.start_hub()?;
        let machine = self.machine(name)?;
        machine.power_on()?;
        Ok(machine)
    }

    fn start_hub(&self) -> Result<()> {
        let _lock = lock(&self.directory)?;
        let hub = self.qemu("hub");
        if hub.is_running() {
            return Ok(());
        }
        package::install(package::MACHINES)?;
        let mut line = "qemu-system-x86_64 -machine none".to_owned();
        for number in (1..).take(NAMES.len()) {
            let link = self.link(HUB_PORT + number, MACHINE_PORT + number);
            line += &format!(
                " -netdev {link},id=m{number} -netdev hubport,id=p{number},hubid=0,netdev=m{number}"
            );
        }
        hub.define(&words(&line))?;
        hub.start()
    }

    fn link(&self, own_port: u16, peer_port: u16) -> String {
        format!("socket,localaddr={0}:{own_port},udp={0}:{peer_port}", self.loopback)
    }

    fn machine_command(&self, number: u16, system: System) -> Vec<String> {
        // With AES instructions, but without the features that are slow to emulate, such as fast string copies and pointer
        // authentication.
        let (board, console) = match system.architecture {
            Architecture::Amd64 => ("-cpu qemu64,+aes,+pclmulqdq,+ssse3,+sse4.1,+sse4.2,+popcnt", "ttyS0"),
            Architecture::Arm64 => ("-machine virt -cpu max,pauth=off,sve=off", "ttyAMA0"),
        };
        let file_system = system.file_system.name();
        // No KVM: nested virtualization may hang even where it seems to be available. `cache=unsafe` does not weaken a
        // power cut, which loses what the guest has not written, because the host stays up.
        let mut command = words(&format!(
            "qemu-system-{} -accel tcg {board} -smp 1 -m 1536 -kernel kernel -initrd initrd \
             -chardev file,id=console,path=console,append=on -serial chardev:console -device virtio-rng-pci \
             -drive file={file_system},format=raw,if=virtio,cache=unsafe,discard=unmap \
             -netdev {},id=lan -device virtio-net-pci,netdev=lan,romfile=,mac=52:54:00:00:00:0{number} \
             -netdev user,id=ssh,restrict=on,ipv6=off,net=169.254.76.0/24,hostfwd=tcp:{}:{}-:22 \
             -device virtio-net-pci,netdev=ssh,romfile=,mac=52:54:00:00:01:00 -append",
            system.architecture.name(),
            self.link(MACHINE_PORT + number, HUB_PORT + number),
            self.loopback,
            SSH_PORT + number,
        ));
        command
            .push(format!("{KERNEL_OPTIONS} console={console} fs={file_system} systemd.hostname=m{number}"));
        if system.has_own_time {
            command.extend(words("-icount shift=0 -rtc clock=vm"));
        }
        command
    }

    /// Switches all machines off, and removes the directory.
    pub fn remove(&self) -> Result<()> {
        NAMES.iter().chain(&["hub"]).try_for_each(|name| self.qemu(name).kill())?;
        fs::remove_dir_all(&self.directory).with_context(|| format!("remove {}", self.directory.display()))
    }
}

/// Locks the directory of a group until the result is dropped, so that parallel commands create its address and hub only once.
fn lock(directory: &Path) -> Result<File> {
    let file = File::open(directory).with_context(|| format!("open {}", directory.display()))?;
    file.lock().with_context(|| format!("lock {}", directory.display()))?;
    Ok(file)
}

fn number(name: &str) -> Result<u16> {
    let found = (1..).zip(NAMES).find(|(_, known)| *known == name);
    Ok(found.with_context(|| format!("unknown machine {name}: use m1 to m5"))?.0)
}

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Returns a loopback address that no hub uses. It is derived from the pid (22 bits), so that processes which start at the
/// same time choose different ones.
fn free_address() -> Result<Ipv4Addr> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    for _ in 0..4 {
        let quarter = NEXT.fetch_add(1, Ordering::Relaxed) % 4;
        let address = Ipv4Addr::from(127 << 24 | quarter << 22 | std::process::id());
        if UdpSocket::bind((address, HUB_PORT + 1)).is_ok() {
            return Ok(address);
        }
    }
    bail!("find a loopback address for test machines: UDP port {} is in use", HUB_PORT + 1)
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn parallel_calls_in_a_new_directory_get_the_same_address() {
        let directory = std::env::temp_dir().join(format!("xtask-machines-{}", std::process::id()));
        for _ in 0..50 {
            let barrier = Barrier::new(2);
            let open = || {
                barrier.wait();
                Network::open(&directory, Lifetime::Thread).unwrap()
            };
            let (first, second) = std::thread::scope(|scope| {
                let other = scope.spawn(open);
                (open(), other.join().unwrap())
            });
            first.remove().unwrap();
            assert_eq!(first.loopback, second.loopback);
        }
    }
}
