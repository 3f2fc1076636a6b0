//! Malicious images and volumes, with links, pipes and other files in places that the supervisor uses. A successful
//! attack would only write the hostname of the test's own container.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use swarm_worker_runtime::container::config::{FileMount, Mount};
use swarm_worker_runtime::container::{ContainerConfig, StartError};
use swarm_worker_shim::enter::ExecConfig;

const HOSTNAME: &str = "/proc/sys/kernel/hostname";
/// Writes to a masked file, and prints the host name.
const TRY: &str = "exec 2>&1; echo misled > /proc/keys; cat /proc/keys; hostname";

/// The expected result of a start.
enum Then {
    /// The container runs and prints this.
    Prints(&'static str),
    /// Fails to start, with an error that contains this.
    Fails(&'static str),
}
use Then::{Fails, Prints};

use crate::support::{Place, bind, within};

/// One test case: a layer on top of busybox, volumes, and a file of the host.
struct Case<'a> {
    place: &'a Place,
    id: String,
    dir: PathBuf,
    config: ContainerConfig,
}

impl Case<'_> {
    /// A link in the image.
    fn link(&self, name: &str, to: &str) {
        link(&self.dir.join("layer").join(name), to);
    }
    fn file(&self, name: &str) {
        let file = self.dir.join("layer").join(name);
        fs::create_dir_all(file.parent().expect("below the layer")).expect("mkdir");
        fs::write(file, "of the image\n").expect("write");
    }
    /// A volume that has this link.
    fn volume(&mut self, target: &str, name: &str, to: &str) {
        let source = self.dir.join(format!("volume{}", self.config.mounts.len()));
        link(&source.join(name), to);
        self.config.mounts.push(bind(&source, target, false));
    }
    /// A volume that is to be filled from the image.
    fn new_volume(&mut self, target: &str) {
        let source = self.dir.join("volume");
        fs::create_dir_all(&source).expect("mkdir");
        let mut mount = bind(&source, target, false);
        let Mount::Bind { fill, .. } = &mut mount else { unreachable!("made above") };
        *fill = true;
        self.config.mounts.push(mount);
    }
    fn run(&mut self, script: &str) {
        self.config.args = ["sh", "-c", &format!("exec 2>&1; {script}")].map(str::to_owned).to_vec();
    }
    async fn check(&self, then: &Then) {
        let outcome = self.place.begin(&self.id, self.config.clone()).await;
        match (then, outcome) {
            (Prints(text), Ok(())) => {
                within(self.place.containers.wait(&self.id)).await.expect("wait");
                assert_eq!(self.place.output(&self.id).await, *text, "{}", self.id);
            }
            (Fails(why), Err(StartError::Failed { message, .. })) => {
                assert!(message.contains(why), "{}: {message}", self.id);
            }
            (Fails(why), Ok(())) => panic!("{} starts, and must not: {why}", self.id),
            (_, Err(e)) => panic!("{}: {e}", self.id),
        }
        self.place.containers.remove(&self.id).await.expect("remove");
    }
}

fn link(path: &Path, to: &str) {
    fs::create_dir_all(path.parent().expect("a folder")).expect("mkdir");
    symlink(to, path).expect("link");
}

type Prepare = fn(&mut Case<'_>);

const CASES: &[(&str, Prepare, Then)] = &[
    ("mount-over-dev", |c| c.volume("/dev", "null", HOSTNAME), Prints("mount-over-dev")),
    (
        "link-of-a-volume-to-dev",
        |c| {
            c.volume("/outer", "sub", "/dev");
            c.volume("/outer/sub", "null", HOSTNAME);
        },
        Prints("link-of-a-volume-to-dev"),
    ),
    (
        "volume-over-proc",
        |c| {
            c.file("proc/mine");
            c.new_volume("/proc");
            c.run("cat /proc/*");
        },
        Prints("of the image"),
    ),
    (
        "volume-over-control-groups",
        |c| {
            c.file("sys/fs/cgroup/mine");
            c.new_volume("/sys/fs/cgroup");
            c.run("cat /sys/fs/cgroup/*");
        },
        Prints("of the image"),
    ),
    (
        "profile-under-a-volume",
        |c| {
            c.file("proc/self/attr/apparmor/exec");
            c.new_volume("/proc");
            c.config.security.apparmor_profile = "strict".into();
        },
        Fails("apply the AppArmor profile strict: a mount covers /proc"),
    ),
    (
        "terminal-and-console-under-a-volume",
        |c| {
            c.volume("/dev", "ptmx", HOSTNAME);
            link(&c.dir.join("volume0/console"), HOSTNAME);
            c.config.tty = true;
        },
        Prints("terminal-and-console-under-a-volume\r"),
    ),
    ("dev-is-a-link", |c| c.link("dev", "/proc"), Fails("/dev of the image is not a directory")),
    ("proc-is-a-file", |c| c.file("proc"), Fails("/proc of the image is not a directory")),
    (
        "hosts-is-a-kernel-setting",
        |c| {
            c.link("etc/hosts", HOSTNAME);
            let source = c.dir.join("hosts");
            fs::write(&source, "").expect("write");
            c.config.files = vec![FileMount { source, target: "/etc/hosts".into(), read_only: false }];
            c.run("echo misled > /etc/hosts; uname -n");
        },
        Prints("sh: can't create /etc/hosts: Read-only file system\nhosts-is-a-kernel-setting"),
    ),
    (
        "users-in-a-pipe",
        |c| {
            let pipe = c.dir.join("layer/etc/passwd");
            fs::create_dir_all(pipe.with_file_name("")).expect("mkdir");
            nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).expect("mkfifo");
        },
        Prints("users-in-a-pipe"),
    ),
    (
        "mount-over-the-root",
        |c| {
            c.link("data", "/");
            c.volume("/data", "a", "b");
        },
        Fails("create mount target /data: it leads to the root"),
    ),
    (
        "mount-over-a-file",
        |c| {
            c.file("data");
            c.volume("/data", "a", "b");
        },
        Fails("create mount target /data: not a directory"),
    ),
    (
        "links-up-and-out",
        |c| {
            c.link("data", "../../../etc/new");
            c.volume("/data/below", "a", "b");
            c.run("readlink /etc/new/below/a");
        },
        Prints("b"),
    ),
    (
        "volume-at-a-link-to-the-host",
        |c| {
            let outside = c.dir.join("outside");
            link(&outside.join("marker"), "none");
            c.link("data", &outside.to_string_lossy());
            c.new_volume("/data");
            c.run("ls -A /data/ && echo listed");
        },
        Prints("listed"),
    ),
    (
        "control-groups-are-read-only",
        |c| c.run("grep ' /sys/fs/cgroup' /proc/self/mounts | cut -d ' ' -f 4 | cut -d , -f 1 | sort -u"),
        Prints("ro"),
    ),
    (
        "working-in-kernel-settings",
        |c| {
            c.link("work", "/proc/sys/kernel");
            c.config.cwd = "/work".into();
            c.run("pwd; echo misled > hostname; hostname");
        },
        Prints(
            "/proc/sys/kernel\nsh: can't create hostname: Read-only file system\nworking-in-kernel-settings",
        ),
    ),
];

#[tokio::test]
async fn each_runs_safely_or_says_why_not() {
    let place = Place::default();
    for (id, prepare, then) in CASES {
        let dir = place.path(id);
        fs::create_dir_all(dir.join("layer")).expect("mkdir");
        let mut config = place.shell(TRY);
        config.layers.insert(0, dir.join("layer"));
        config.hostname = (*id).into();
        let mut case = Case { place: &place, id: (*id).into(), dir, config };
        prepare(&mut case);
        // The second start finds the files that the first one left in the volume.
        for _ in 0..2 {
            case.check(then).await;
        }
    }
    place.assert_clean();
}

/// The supervisor has files of the host open when it starts a program.
#[tokio::test]
async fn no_working_directory_is_an_open_file_of_the_host() {
    let place = Place::default();
    place.begin("c", place.config(&["sleep", "1000"])).await.expect("start");
    for number in 3..16 {
        let cwd = format!("/proc/self/fd/{number}");
        let config = ContainerConfig { cwd: cwd.clone(), ..place.shell("ls -a; pwd") };
        let started = place.begin(&format!("c{number}"), config).await;
        assert!(matches!(started, Err(StartError::Failed { .. })), "{cwd}: {started:?}");
        let program = ExecConfig { cwd: cwd.clone(), args: vec!["pwd".into()], ..ExecConfig::default() };
        let output = place.containers.enter("c", &program).expect("enter").wait_with_output();
        assert!(!within(output).await.expect("output").status.success(), "{cwd}");
    }
}

async fn enter(place: &Place, program: ExecConfig) -> (Option<i32>, String) {
    let args = ["sh", "-c", "echo entered"].map(str::to_owned).to_vec();
    let child = place.containers.enter("c", &ExecConfig { args, ..program }).expect("enter");
    let output = within(child.wait_with_output()).await.expect("output");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).trim().to_owned())
}

/// A process that enters a container is not yet in its control groups, which restrict the use of devices.
#[tokio::test]
async fn devices_of_a_container_are_not_opened_by_who_enters_it() {
    let place = Place::default();
    let swap = "for f in null ptmx; do rm /dev/$f; echo kept > /dev/$f; done; echo ready; exec sleep 1000";
    place.begin("c", place.shell(swap)).await.expect("start");
    place.until_written("c", "ready").await;
    assert_eq!(enter(&place, ExecConfig::default()).await, (Some(0), "entered".into()));
    assert_eq!(enter(&place, ExecConfig { detach: true, ..ExecConfig::default() }).await.0, Some(0));
    let (code, why) = enter(&place, ExecConfig { tty: Some((24, 80)), ..ExecConfig::default() }).await;
    assert_eq!(
        (code, why.as_str()),
        (Some(125), "make a terminal: /dev/ptmx of the container is another file")
    );
    let args = ["cat", "/dev/null", "/dev/ptmx"].map(str::to_owned).to_vec();
    let child = place.containers.enter("c", &ExecConfig { args, ..ExecConfig::default() }).expect("enter");
    assert_eq!(within(child.wait_with_output()).await.expect("output").stdout, b"kept\nkept\n");
}

/// A container can open the file of the supervisor as `/proc/PID/exe` of a process that is about to run its program.
#[tokio::test]
async fn the_supervisors_file_cannot_be_changed_through_its_processes() {
    let place = Place::default();
    place.containers.create("c", place.config(&["sleep", "1000"])).await.expect("create");
    let supervisor = place.containers.start("c").await.expect("start").supervisor.pid;
    let program = ExecConfig { args: vec!["cat".into()], ..ExecConfig::default() };
    let entering = place.containers.enter("c", &program).expect("enter");
    for pid in [supervisor, i32::try_from(entering.id().expect("it runs")).expect("a pid")] {
        // `vfork` returns a moment before the child has its own executable.
        while fs::read_link(format!("/proc/{pid}/exe")).ok() == std::env::current_exe().ok() {
            tokio::task::yield_now().await;
        }
        let changed = fs::set_permissions(format!("/proc/{pid}/exe"), PermissionsExt::from_mode(0o755));
        assert_eq!(changed.expect_err("it is sealed").raw_os_error(), Some(libc::EROFS));
    }
}

/// The directory is changed with all capabilities, with which the root of every process in `/proc` is accessible.
#[tokio::test]
async fn exec_does_not_change_to_the_root_of_another_process() {
    let place = Place::default();
    symlink("/proc/1/root", place.path("image/work")).expect("link");
    symlink("/tmp", place.path("image/plain")).expect("link");
    place.begin("c", place.config(&["sleep", "1000"])).await.expect("start");
    let at = |cwd: &str| ExecConfig { cwd: cwd.into(), ..ExecConfig::default() };
    assert_eq!(enter(&place, at("/plain")).await, (Some(0), "entered".into()));
    let (code, why) = enter(&place, at("/work")).await;
    assert_eq!(code, Some(125), "{why}");
    assert!(why.starts_with("change to working directory /work: too many"), "{why}");
}

/// `debug` mounts a `/proc` and a `/sys` of its own, for the tools of another image.
#[tokio::test]
async fn kernel_files_are_masked_and_read_only_also_for_debug() {
    let place = Place::default();
    let config = ContainerConfig { hostname: "kept".into(), ..place.config(&["sleep", "1000"]) };
    let (tools, masked) = (config.layers.clone(), config.masked_paths.join(" "));
    assert!(masked.contains("/sys/devices/virtual/powercap"), "{masked}");
    place.begin("c", config).await.expect("start");
    // A masked folder is empty, and a masked file is a device.
    let script = format!(
        "exec 2>&1; for p in {masked}; do test -d $p && ls -A $p; test -f $p && echo $p; done; \
         echo misled > {HOSTNAME}; hostname"
    );
    let expected = format!("sh: can't create {HOSTNAME}: Read-only file system\nkept\n");
    for layers in [Vec::new(), tools] {
        let args = ["sh", "-c", script.as_str()].map(str::to_owned).to_vec();
        let program = ExecConfig { args, layers, ..ExecConfig::default() };
        let child = place.containers.enter("c", &program).expect("enter");
        let output = within(child.wait_with_output()).await.expect("output");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{:?}: {errors}", program.layers);
    }
}
