//! Programs that builds and tests need, with the Debian package and the reason for each.

pub mod apt;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::{privileges, program, web};

#[derive(Clone, Copy)]
pub struct Need {
    package: &'static str,
    /// A program of the package, searched in PATH and the system directories, or the absolute path of a file.
    program: &'static str,
    why: &'static str,
}

const fn need(package: &'static str, program: &'static str, why: &'static str) -> Need {
    Need { package, program, why }
}

impl Need {
    pub fn program(&self) -> &'static str {
        self.program
    }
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

pub const FUZZ: &[Need] = &[
    need("g++", "c++", "compiles libFuzzer"),
    need("bubblewrap", "bwrap", "hides the machine's files and network from a fuzz target"),
    need("util-linux", "setpriv", "runs a fuzz target without privileges, and limits its memory"),
];

pub const BENCH: &[Need] = &[
    need("nftables", "nft", "flushes and lists firewall rules"),
    need("curl", "curl", "sends requests while a host fails"),
    need("chromium", "chromium", "browser for the web interface"),
];

/// Small command-line tools, which the quick tests may install.
pub const TEST_TOOLS: &[Need] = &[
    need("iproute2", "ip", "creates the network namespaces of test hosts"),
    need("util-linux", "nsenter", "runs programs in namespaces"),
    need("procps", "ps", "lists processes"),
    need("nftables", "nft", "lists firewall rules, and adds those of other firewalls"),
    need("iptables", "iptables-nft", "adds rules like firewalls that use iptables"),
    need("iputils-ping", "ping", "sends packets of a given size"),
    need("curl", "curl", "calls published ports"),
    need("python3", "python3", "clients, servers and packet captures of network tests"),
    need("openssl", "openssl", "reads certificates independently of our code"),
    need("busybox-static", "busybox", "content of test containers"),
    need("xz-utils", "xz", "unpacks the programs of a release"),
    need("libcap2-bin", "setcap", "gives capabilities to files in images"),
    need("xfsprogs", "mkfs.xfs", "formats pools, and shuts down file systems as a power loss does"),
    need("e2fsprogs", "mkfs.ext4", "formats the disks of tests"),
    need("btrfs-progs", "mkfs.btrfs", "formats the disks of tests"),
];

/// Servers and large programs of the rings `units`, `cluster` and `hosts`.
pub const TEST_SERVERS: &[Need] = &[
    need("openssh-sftp-server", "sftp-server", "stores backups"),
    need("git", "git", "serves the contexts of builds"),
    need("python3-pip", "pip3", "installs packages in a Dockerfile of the tests"),
    need("nginx-light", "nginx", "web server in an image that a test builds"),
    need("docker-registry", "docker-registry", "registry on loopback"),
    need("restic", "restic", "reads and writes the same repositories as our backups"),
    need("prometheus", "/usr/bin/prometheus", "client of Docker's API"),
    need("prometheus", "promtool", "checks the format of metrics"),
];

/// Servers and large programs of the ring `hosts` alone.
pub const HOSTS_SERVERS: &[Need] = &[
    need("openssh-client", "ssh", "adds test hosts to a cluster"),
    need("openssh-server", "sshd", "ssh servers of test hosts"),
    need("docker.io", "docker", "client of Docker's API"),
    need("docker-compose", "/usr/bin/docker-compose", "client of Docker's API"),
    need("python3-docker", "/usr/lib/python3/dist-packages/docker/__init__.py", "client of Docker's API"),
    need(
        "python3-msgpack",
        "/usr/lib/python3/dist-packages/msgpack/__init__.py",
        "decodes the records for Fluentd",
    ),
    need("protobuf-compiler", "protoc", "generates a Python client of the gRPC API"),
    need("protobuf-compiler-grpc", "grpc_python_plugin", "generates the calls of that client"),
    need("python3-grpcio", "/usr/lib/python3/dist-packages/grpc/__init__.py", "runs that client"),
    need(
        "python3-protobuf",
        "/usr/lib/python3/dist-packages/google/protobuf/__init__.py",
        "encodes the messages of that client",
    ),
    need("rsyslog", "rsyslogd", "syslog server"),
    need("rsyslog-gnutls", "/usr/share/doc/rsyslog-gnutls", "TLS for that server"),
    need("ansible", "/usr/bin/ansible-playbook", "client of Docker's API"),
    need("chromium", "chromium", "browser for the web interface"),
    need("mmdebstrap", "mmdebstrap", "fresh Debian on which the package is installed"),
    DEBIAN_KEYS,
];

/// Ubuntu does not have them by default.
const DEBIAN_KEYS: Need = need(
    "debian-archive-keyring",
    "/usr/share/keyrings/debian-archive-keyring.gpg",
    "verifies the packages of test systems",
);

pub const GUEST: &[Need] = &[
    need("qemu-system-x86", "qemu-system-x86_64", "emulates a machine with a Debian kernel"),
    need("dpkg", "dpkg-deb", "unpacks that kernel"),
    need("apparmor", "apparmor_parser", "loads the profile of containers into that kernel"),
    need("libc-bin", "ldd", "lists the libraries of a program"),
    need("binutils", "strip", "removes symbols from programs"),
    need("busybox-static", "busybox", "commands of the emulated machine"),
    need("kmod", "modprobe", "loads kernel modules in it"),
    need("iproute2", "ip", "creates networks in it"),
    need("iputils-ping", "ping", "sends packets in it"),
];

pub const MACHINES: &[Need] = &[
    need("qemu-system-x86", "qemu-system-x86_64", "emulates test machines, and the network between them"),
    need("mmdebstrap", "mmdebstrap", "installs Debian for test machines"),
    DEBIAN_KEYS,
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
    let missing = list_missing(needs);
    if missing.is_empty() {
        return Ok(());
    }
    let names = missing.join(" ");
    ensure!(has_apt(), "there is no apt-get here: install your distribution's packages for {names}");
    ensure!(privileges::is_root(), "only root can install packages: run `sudo apt-get install {names}`");
    apt::install(&missing)
}

/// Prints what is missing, and returns the names of the packages.
fn list_missing(needs: &[Need]) -> Vec<&'static str> {
    let mut missing = Vec::new();
    for need in needs.iter().filter(|need| !has_program(need.program)) {
        if missing.is_empty() {
            println!("missing on this machine:");
        }
        if !missing.contains(&need.package) {
            println!("  {:<20} {}: {}", need.package, need.program, need.why);
            missing.push(need.package);
        }
    }
    missing
}

pub fn has_apt() -> bool {
    find("apt-get").is_some()
}

pub fn is_debian() -> bool {
    std::fs::read_to_string("/etc/os-release").is_ok_and(|text| text.lines().any(|line| line == "ID=debian"))
}

/// Returns the name of a program that tests need, with its package.
pub fn describe(program: &str) -> String {
    let all = [TEST_TOOLS, TEST_SERVERS, HOSTS_SERVERS, DIST, GUEST, MACHINES].concat();
    match all.iter().find(|need| need.program == program) {
        Some(need) => format!("{program} (Debian package {})", need.package),
        None if program == "node" => web::node(),
        None => program.to_owned(),
    }
}

/// Installs the Debian on which a test installs our package, unless it is there. Takes a minute, which a test has not.
pub fn install_debian() -> Result<()> {
    let script = program::repository().join("deploy/package/test/boot.sh");
    let target = program::built("debug")?;
    let target = target.parent().context("find the target directory")?;
    program::show(Command::new("sh").arg(script).env("CARGO_TARGET_DIR", target))
}

/// True if the program exists. A busybox that needs libraries does not count: Debian's usual busybox has the same name
/// as the static one, but images do not contain its libraries. Neither does a Node.js that is too old.
pub fn has_program(name: &str) -> bool {
    let Some(found) = find(name) else { return false };
    match name {
        // `ldd` fails for a program that needs no libraries.
        "busybox" => program::output(Command::new("ldd").arg(found), Duration::from_secs(20)).is_err(),
        "node" => web::has_node(),
        _ => true,
    }
}

/// Searches a program like `swarm_sys::testing::program`.
pub fn find(program: &str) -> Option<PathBuf> {
    let ssh = ["/usr/lib/openssh", "/usr/libexec/openssh", "/usr/lib/ssh"].map(PathBuf::from);
    directories().chain(ssh).map(|dir| dir.join(program)).find(|file| file.exists())
}

/// Returns `PATH` with the system directories, which it may lack after `su` or `sudo`.
pub fn search_path() -> Result<OsString> {
    Ok(std::env::join_paths(directories())?)
}

fn directories() -> impl Iterator<Item = PathBuf> {
    let path: Vec<_> = std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect();
    path.into_iter().chain(["/usr/sbin", "/sbin", "/usr/bin", "/bin"].map(PathBuf::from))
}
