//! Debian packages that builds and tests need, with the reason for each. Installs missing ones with apt-get.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::program;

pub struct Need {
    package: &'static str,
    /// A program of the package, searched in PATH and the system directories, or the absolute path of a file.
    program: &'static str,
    why: &'static str,
}

const fn need(package: &'static str, program: &'static str, why: &'static str) -> Need {
    Need { package, program, why }
}

pub const BUILD: &[Need] = &[
    need("gcc", "cc", "C compiler and linker, for ring and zstd"),
    need("libc6-dev", "/usr/include/stdlib.h", "headers and libraries of C"),
];

pub const DEMO: &[Need] = &[
    need("iproute2", "ip", "creates the network namespaces of the hosts"),
    need("util-linux", "nsenter", "runs programs in namespaces"),
    need("busybox-static", "busybox", "content of the demo image"),
];

pub const DIST: &[Need] = &[
    need("binutils", "strip", "removes symbols from programs"),
    need("xz-utils", "xz", "compresses the archive"),
    need("dpkg", "dpkg-deb", "makes the .deb"),
    need("rpm", "rpmbuild", "makes the .rpm"),
];

pub const ARM64: &[Need] = &[
    need("gcc-aarch64-linux-gnu", "aarch64-linux-gnu-gcc", "C compiler and linker for arm64"),
    need("libc6-dev-arm64-cross", "/usr/aarch64-linux-gnu/include/stdlib.h", "C library for arm64"),
];

pub const BENCH: &[Need] = &[need("nftables", "nft", "flushes and lists firewall rules")];

pub const TEST: &[Need] = &[
    need("iproute2", "ip", "creates the network namespaces of test hosts"),
    need("util-linux", "nsenter", "runs programs in namespaces"),
    need("procps", "ps", "lists processes"),
    need("nftables", "nft", "lists firewall rules, and adds those of other firewalls"),
    need("iptables", "iptables-nft", "adds rules like firewalls that use iptables"),
    need("iputils-ping", "ping", "sends packets of a given size"),
    need("curl", "curl", "calls published ports"),
    need("python3", "python3", "clients, servers and packet captures of network tests"),
    need("openssh-client", "ssh", "adds test hosts to a cluster"),
    need("openssh-server", "sshd", "ssh servers of test hosts"),
    need("openssl", "openssl", "reads certificates independently of our code"),
    need("busybox-static", "busybox", "content of test containers"),
    need("xz-utils", "xz", "unpacks the programs of a release"),
    need("docker.io", "docker", "client of Docker's API"),
    need("docker-compose", "/usr/bin/docker-compose", "client of Docker's API"),
    need("python3-docker", "/usr/lib/python3/dist-packages/docker/__init__.py", "client of Docker's API"),
    need("ansible", "/usr/bin/ansible-playbook", "client of Docker's API"),
    need("prometheus", "/usr/bin/prometheus", "client of Docker's API"),
    need("python3-pip", "pip3", "installs packages in a Dockerfile of the tests"),
    need("mmdebstrap", "mmdebstrap", "fresh Debian on which the package is installed"),
    need("nginx-light", "nginx", "web server in an image that a test builds"),
    need("docker-registry", "docker-registry", "registry on loopback"),
    need(
        "xfsprogs",
        "xfs_io",
        "formats pools, and shuts down the file systems of tests as a power loss does",
    ),
    need("e2fsprogs", "mkfs.ext4", "formats the disks of tests"),
    need("btrfs-progs", "mkfs.btrfs", "formats the disks of tests"),
    need("restic", "restic", "reads and writes the same repositories as our backups"),
];

pub const GUEST: &[Need] = &[
    need("qemu-system-x86", "qemu-system-x86_64", "emulates a machine with a Debian kernel"),
    need("dpkg", "dpkg-deb", "unpacks that kernel"),
    need("apparmor", "apparmor_parser", "loads the profile of containers into that kernel"),
    need("libc-bin", "ldd", "lists the libraries of a program"),
];

pub const MACHINES: &[Need] = &[
    need("qemu-system-x86", "qemu-system-x86_64", "emulates test machines, and the network between them"),
    need("mmdebstrap", "mmdebstrap", "installs Debian for test machines"),
    need("kmod", "depmod", "indexes the modules of their kernel"),
    need("busybox-static", "busybox", "packs their initrd"),
    need("xz-utils", "xz", "unpacks kernel modules"),
    need("e2fsprogs", "mkfs.ext4", "formats their disks"),
    need("xfsprogs", "mkfs.xfs", "formats their disks"),
    need("btrfs-progs", "mkfs.btrfs", "formats their disks"),
    need("openssh-client", "ssh", "runs commands on them"),
    need("util-linux", "setpriv", "ends them together with the test"),
];

pub const ARM64_MACHINES: &[Need] =
    &[need("qemu-system-arm", "qemu-system-aarch64", "emulates arm64 test machines")];

pub const FOREIGN_SYSTEM: &[Need] = &[
    need("qemu-user-static", "qemu-aarch64-static", "runs programs of another architecture"),
    need("arch-test", "arch-test", "checks whether the kernel can run them"),
];

pub const PACK_AMD64: &[Need] = &[
    need("qemu-user-static", "qemu-x86_64-static", "runs x86-64 programs, which write their manual pages"),
    need("binutils-x86-64-linux-gnu", "x86_64-linux-gnu-strip", "removes symbols from x86-64 programs"),
];

pub const PACK_ARM64: &[Need] = &[
    need("qemu-user-static", "qemu-aarch64-static", "runs arm64 programs, which write their manual pages"),
    need("binutils-aarch64-linux-gnu", "aarch64-linux-gnu-strip", "removes symbols from arm64 programs"),
];

pub const AMD64: &[Need] = &[
    need("gcc-x86-64-linux-gnu", "x86_64-linux-gnu-gcc", "C compiler and linker for x86-64"),
    need("libc6-dev-amd64-cross", "/usr/x86_64-linux-gnu/include/stdlib.h", "C library for x86-64"),
];

/// Installs the missing packages and prints their names and reasons.
pub fn install(needs: &[Need]) -> Result<()> {
    let missing: Vec<&Need> = needs.iter().filter(|need| !is_there(need)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    println!("missing on this machine:");
    for need in &missing {
        println!("  {:<16} {}", need.package, need.why);
    }
    let packages: Vec<&str> = missing.iter().map(|need| need.package).collect();
    if find("apt-get").is_none() {
        bail!("install these and try again: {} (there is no apt-get here)", packages.join(" "));
    }
    println!("installing: apt-get install {}", packages.join(" "));
    let install = || {
        let mut command = Command::new("apt-get");
        command.env("DEBIAN_FRONTEND", "noninteractive");
        command.args(["install", "-qq", "-y", "--no-install-recommends"]).args(&packages);
        program::show(&mut command)
    };
    if install().is_err() {
        program::show(Command::new("apt-get").args(["update", "-qq"])).context("install packages as root")?;
        install().context("install packages as root")?;
    }
    if Path::new("/run/systemd/system").exists() {
        // Only the programs are needed, so the services that the packages start are stopped. Packages without a service
        // make this command fail, which is harmless.
        for package in &packages {
            let _has_none =
                program::output(Command::new("systemctl").args(["disable", "--now", package]), STOP);
        }
    }
    Ok(())
}

/// Installs the Debian on which a test installs our package, unless it is there. Takes a minute, which a test has not.
pub fn install_debian() -> Result<()> {
    let script = program::repository().join("deploy/package/test/boot.sh");
    let target = program::built("debug")?;
    let target = target.parent().context("find the target directory")?;
    program::show(Command::new("sh").arg(script).env("CARGO_TARGET_DIR", target))
}

/// Time limit for stopping a service. One that does not stop is left running.
const STOP: Duration = Duration::from_secs(20);
const ANSWER: Duration = Duration::from_secs(20);

/// True if the program exists. A busybox that needs libraries does not count: Debian's usual busybox has the same name
/// as the static one, but images do not contain its libraries.
fn is_there(need: &Need) -> bool {
    let Some(found) = find(need.program) else { return false };
    // `ldd` fails for a program that needs no libraries.
    need.package != "busybox-static" || program::output(Command::new("ldd").arg(found), ANSWER).is_err()
}

pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let system = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"].map(PathBuf::from);
    std::env::split_paths(&path)
        .chain(system)
        .map(|dir| dir.join(Path::new(program)))
        .find(|file| file.exists())
}
