//! `test kernel`: runs tests that need features missing in the kernel of this machine, in an emulated machine with
//! Debian's kernel. Its root file system contains only the programs that the tests use. It has no disk and no network.
//!
//! The tests are the test targets `guest_*` of several crates. `cargo test` leaves them out (`test = false`).

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::package::{self, GUEST};
use crate::program;
use crate::workspace;

/// Test targets of the packages `worker/runtime`, `worker/network/wireguard` and `tests`.
pub const TARGETS: &[&str] = &["guest_cgroup", "guest_kernel", "guest_node"];
/// Programs that the tests call. Their libraries are copied too. Busybox provides all other commands. Its `modprobe` does
/// not wait for a module that is being loaded, so one of two nodes that need the same module would not find it.
const PROGRAMS: &[&str] = &["ip", "mount", "nsenter", "unshare", "setsid", "ping", "modprobe"];
/// Features of AppArmor for which the default profile of containers is written.
const APPARMOR_ABI: &str = "etc/apparmor.d/abi/3.0";
/// Debian's kernel for cloud machines: small, but with everything that networks need.
const KERNEL: &str = "linux-image-cloud-amd64";
/// Time limit of the emulated machine, longer than the 600 s after which the guest switches itself off. Without
/// hardware acceleration it boots in five seconds and ends after five minutes.
const LIMIT: Duration = Duration::from_secs(720);
const BOOT: Duration = Duration::from_secs(120);

/// The guest's init. Containers change their root with `pivot_root`, which the kernel refuses on the initial root file
/// system, so a bind mount of the root replaces it. `SWARM_TEST_SLOWNESS` extends time limits: a step that takes
/// seconds elsewhere takes a minute here.
const INIT: &str = "#!/bin/sh
export PATH=/bin:/sbin HOME=/ RUST_BACKTRACE=1 SWARM_TEST_SHIM=/bin/swarmd-shim SWARM_BIN_DIR=/bin SWARM_TEST_SLOWNESS=4
mkdir -p /proc /sys /dev /tmp /run /var /root
ln -s /run /var/run
mount --bind / /root; cd /root; mount --move . /; exec chroot . /start
";
/// Mounts the file systems that programs expect (cgroup v2 only, with the option that systemd sets), runs the tests and
/// switches off. If the tests do not end within 600 s, prints what each thread waits for.
const START: &str = "#!/bin/sh
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev
mount -t tmpfs run /run; mount -t tmpfs tmp /tmp; mount -t cgroup2 -o nsdelegate cgroup2 /sys/fs/cgroup
mount -t securityfs securityfs /sys/kernel/security
modprobe -a veth bridge tun
echo 'guest: '$(uname -r)
(
  sleep 600; echo 'guest: the tests do not end'
  for thread in /proc/[0-9]*/task/*; do echo $thread $(cat $thread/comm $thread/wchan $thread/syscall); done
  poweroff -f
) &
for test in /tests/*; do $test --test-threads 1 --show-output --exact $(cat /selected); echo \"guest: ended with $?\"; done
poweroff -f
";

/// Runs the tests with these names in the guest, prints their output and returns its lines.
pub fn run(tests: &[&str]) -> Result<Vec<String>> {
    package::install(GUEST)?;
    let work = program::built("guest")?;
    fs::create_dir_all(&work).with_context(|| format!("make {}", work.display()))?;
    let kernel = kernel(&work)?;
    let root = work.join("root");
    if root.exists() {
        fs::remove_dir_all(&root).context("remove the guest's root of before")?;
    }
    // Built with all tests. Without these, cargo would choose other features, and compile everything again.
    let own = program::built("debug")?;
    let mut programs: Vec<_> =
        program::SWARM.iter().map(|name| (own.join(name), format!("bin/{name}"))).collect();
    for name in PROGRAMS {
        programs.push((package::find(name).with_context(|| format!("find {name}"))?, format!("bin/{name}")));
    }
    let parser = package::find("apparmor_parser").context("find apparmor_parser")?;
    programs.push((parser, "sbin/apparmor_parser".to_owned()));
    programs.extend(build_tests()?.into_iter().map(|binary| (binary.path, format!("tests/{}", binary.name))));
    make_root(&root, &kernel, &programs)?;
    fs::write(root.join("selected"), tests.join("\n")).context("write the names of the tests")?;
    let archive = pack(&work)?;
    println!("booting {} in an emulated machine", kernel.version);
    let lines = match boot(&kernel.image, &archive)? {
        Some(lines) => lines,
        // Not a failure of the tests, because the guest itself ends tests that hang. Emulators sometimes lose a timer.
        None => {
            println!("the emulated machine stands still; once more");
            boot(&kernel.image, &archive)?.context("the emulated machine stands still")?
        }
    };
    let ended = lines.iter().filter(|line| line.contains("guest: ended with 0")).count();
    ensure!(ended == TARGETS.len(), "tests in the guest failed");
    Ok(lines)
}

struct Kernel {
    image: PathBuf,
    modules: PathBuf,
    version: String,
}

/// Returns Debian's kernel. It is downloaded once and never installed.
fn kernel(work: &Path) -> Result<Kernel> {
    let files = work.join("kernel");
    if !files.join("lib/modules").exists() {
        let package = || -> Result<String> {
            let depends = program::output(Command::new("apt-cache").args(["depends", KERNEL]), BOOT)?;
            let mut names =
                depends.lines().filter_map(|line| line.trim().strip_prefix("Depends: linux-image-"));
            Ok(format!("linux-image-{}", names.next().context("the kernel's package is not known here")?))
        };
        let name = package().or_else(|_| {
            package::apt::update()?;
            package()
        })?;
        println!("fetching {name}: a kernel with WireGuard, to be booted, not installed");
        let fetch = work.join("fetched");
        fs::create_dir_all(&fetch).context("make a folder for the kernel's package")?;
        program::show(Command::new("apt-get").args(["download", "-qq", &name]).current_dir(&fetch))?;
        let package = only_entry(&fetch)?;
        program::show(Command::new("dpkg-deb").arg("-x").arg(&package).arg(&files))?;
        fs::remove_dir_all(&fetch).context("remove the kernel's package")?;
    }
    let modules = only_entry(&files.join("lib/modules"))?;
    let version = modules.file_name().and_then(OsStr::to_str).context("the kernel's version")?.to_owned();
    Ok(Kernel { image: files.join(format!("boot/vmlinuz-{version}")), modules, version })
}

fn only_entry(dir: &Path) -> Result<PathBuf> {
    let mut entries = fs::read_dir(dir).with_context(|| format!("list {}", dir.display()))?;
    Ok(entries.next().with_context(|| format!("{} is empty", dir.display()))??.path())
}

pub fn build_tests() -> Result<Vec<workspace::TestBinary>> {
    let targets: Vec<_> = TARGETS.iter().flat_map(|target| ["--test", target]).collect();
    workspace::test_binaries(workspace::build(&targets))
}

/// Creates the guest's root file system. `programs`: the path of each program and its place in the root.
fn make_root(root: &Path, kernel: &Kernel, programs: &[(PathBuf, String)]) -> Result<()> {
    for dir in ["bin", "sbin", "lib", "lib64", "tests", "etc/apparmor.d/abi"] {
        fs::create_dir_all(root.join(dir)).context("make the guest's root")?;
    }
    fs::copy(Path::new("/").join(APPARMOR_ABI), root.join(APPARMOR_ABI))
        .context("copy the ABI of AppArmor")?;
    let busybox = package::find("busybox").context("busybox")?;
    fs::copy(&busybox, root.join("bin/busybox")).context("copy busybox")?;
    let applets = program::output(Command::new(&busybox).arg("--list"), BOOT)?;
    let real = |name: &&str| programs.iter().all(|(_, place)| place.strip_prefix("bin/") != Some(name));
    for name in applets.lines().filter(|name| *name != "busybox").filter(real) {
        symlink("/bin/busybox", root.join("bin").join(name)).context("link busybox")?;
    }
    // The kernel runs `/sbin/modprobe` to load modules.
    symlink("/bin/modprobe", root.join("sbin/modprobe")).context("link modprobe")?;
    let mut libraries = BTreeSet::new();
    for (program, place) in programs {
        libraries.extend(libraries_of(program)?);
        let to = root.join(place);
        fs::copy(program, &to).with_context(|| format!("copy {}", program.display()))?;
        // The whole root file system is in the guest's memory, and symbols are half of a program.
        program::show(Command::new("strip").arg(&to))?;
    }
    for library in libraries {
        let to = root.join(library.strip_prefix("/").context("a library's path")?);
        fs::create_dir_all(to.parent().context("a library's folder")?).context("make the guest's root")?;
        fs::copy(&library, to).with_context(|| format!("copy {}", library.display()))?;
    }
    let modules = root.join("lib/modules");
    fs::create_dir_all(&modules).context("make the guest's root")?;
    program::show(Command::new("cp").arg("-a").arg(&kernel.modules).arg(&modules))?;
    let depmod = package::find("depmod").context("find depmod")?;
    program::show(Command::new(depmod).arg("-b").arg(root).arg(&kernel.version))?;
    for (name, script) in [("init", INIT), ("start", START)] {
        fs::write(root.join(name), script).context("write the guest's init")?;
        let executable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(root.join(name), executable).context("make it a program")?;
    }
    Ok(())
}

/// Returns the libraries of a program, as listed by `ldd`.
fn libraries_of(program: &Path) -> Result<Vec<PathBuf>> {
    let listed = program::output(Command::new("ldd").arg(program), BOOT)?;
    let path = |line: &str| line.split_whitespace().find(|word| word.starts_with('/')).map(PathBuf::from);
    Ok(listed.lines().filter_map(path).collect())
}

fn pack(work: &Path) -> Result<PathBuf> {
    let archive = work.join("root.cpio");
    let to = fs::File::create(&archive).context("write the guest's root")?;
    let mut find =
        Command::new("find").arg(".").current_dir(work.join("root")).stdout(Stdio::piped()).spawn()?;
    let list = find.stdout.take().context("the list of files")?;
    let mut cpio = Command::new("busybox");
    cpio.args(["cpio", "-o", "-H", "newc"]).current_dir(work.join("root"));
    let packed = cpio.stdin(list).stdout(to).stderr(Stdio::null()).status().context("run busybox cpio")?;
    let found = find.wait().context("list the guest's root")?;
    ensure!(packed.success() && found.success(), "packing the guest's root failed");
    Ok(archive)
}

/// Boots the guest and returns the lines that it printed, or `None` if it had to be killed after [`LIMIT`].
fn boot(image: &Path, archive: &Path) -> Result<Option<Vec<String>>> {
    let mut machine = Command::new("timeout");
    machine.args(["--kill-after=10", &LIMIT.as_secs().to_string(), "qemu-system-x86_64"]);
    // No KVM: nested virtualization may hang even where it seems to be available.
    machine.args([
        "-accel",
        "tcg,thread=multi",
        // Includes AES instructions. Without them a TLS connection takes a second for each 100 kB.
        "-cpu",
        "max",
        "-smp",
        "2",
        "-m",
        "2048",
        "-nographic",
        "-no-reboot",
        "-nic",
        "none",
    ]);
    machine.arg("-kernel").arg(image).arg("-initrd").arg(archive);
    // Without `norandmaps`, qemu translates a program again each time it starts. That fills the cache of translations every
    // minute, and when qemu empties it, the nodes stall for longer than their deadlines.
    machine.args(["-append", "console=ttyS0 panic=-1 quiet norandmaps"]).stdin(Stdio::null());
    let ran = machine.output().context("run qemu-system-x86_64")?;
    let text = String::from_utf8_lossy(&ran.stdout).replace('\r', "");
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.iter().for_each(|line| println!("  {line}"));
    Ok(ran.status.success().then_some(lines))
}
