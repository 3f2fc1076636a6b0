//! Containers with a user namespace: their ids, the owners of their files, and programs that run in them unchanged.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::process::Output;
use std::sync::Arc;

use futures::StreamExt;
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{ContainerNetwork, Mount as SpecMount, MountKind, Propagation, VolumeMount};
use swarm_types::data::{DataKind, DataObject, DataReference};
use swarm_types::standalone::isolation::Ipc;
use swarm_types::task::{ContainerStatus, STANDALONE, Task, TaskSpec};
use swarm_worker_executor::build::Build;
use swarm_worker_executor::image::Commit;
use swarm_worker_executor::{Executor, LogOptions};
use swarm_worker_runtime::container::config::{IdRange, Mount, Network, UserNamespace};
use swarm_worker_runtime::container::{ContainerConfig, StartError};
use swarm_worker_runtime::executor::RuntimeExecutor;
use swarm_worker_shim::enter::ExecConfig;
use swarm_worker_shim::files::FileWork;
use tokio::io::AsyncWriteExt;

use crate::support::build::Node;
use crate::support::{Place, bind, within};

/// Prints the host's id of the container's root.
const ROOT_ID: &str = "awk '{print $2}' /proc/self/uid_map";

/// Kinds of images, the calls that they make, and the output of these.
const IMAGES: [(&str, &str, &str); 20] = [
    ("database", "mkdir /db; chown web /db; chmod 700 /db; su web -c 'touch /db/a; stat -c %U /db/a'", "web"),
    (
        "database on a volume",
        "chown -R web:web /data; su web -c 'echo row >/data/a; sync; cat /data/a'",
        "row",
    ),
    (
        "database with shared memory",
        "su web -c 'echo a >/dev/shm/a; stat -c %u /dev/shm /dev/shm/a'",
        "0\n33",
    ),
    ("web server", "echo page >/tmp/index.html; httpd -p 80 -h /tmp; wget -qO- 127.0.0.1", "page"),
    (
        "web server without root",
        "echo up >/tmp/index.html; su web -c 'httpd -p 80 -h /tmp'; wget -qO- 127.0.0.1",
        "up",
    ),
    ("log file that is a link", "ln -s /dev/stdout /tmp/log; echo line >/tmp/log", "line"),
    ("cron job", "echo job >/proc/1/fd/1", "job"),
    (
        "package manager",
        "cp -p /bin/garbage /bin/new; chown 42:65534 /bin/new; mv /bin/new /bin/garbage; stat -c %u:%g /bin/garbage",
        "42:65534",
    ),
    ("upgrade that replaces a folder", "rm -r /old; mkdir /old; ls /old | wc -l", "0"),
    (
        "archive with owners",
        "touch /tmp/a; chown 7:8 /tmp/a; tar c -C /tmp a | tar x -C /data; stat -c %u:%g /data/a",
        "7:8",
    ),
    (
        "entry point that adds a user",
        "echo app:x:1000:1000::/:/bin/sh >>/etc/passwd; su app -c 'id -u'",
        "1000",
    ),
    ("supplementary groups", "su web -c 'id -G'", "34 40"),
    (
        "init system",
        "mkfifo /tmp/ready; su web -c 'echo >/tmp/ready; exec sleep 100' & read x </tmp/ready; kill $!; wait $! 2>/dev/null; echo $?",
        "143",
    ),
    ("ping", "ping -c 1 127.0.0.1 | grep -o '1 packets received'", "1 packets received"),
    ("raw socket", "traceroute -I -n -m 1 -q 1 127.0.0.1 | tail -n 1 | awk '{print $2}'", "127.0.0.1"),
    (
        "set-user-id program",
        "d=/var/spool/cron/crontabs; mkdir -p $d; chmod 700 $d; echo job >$d/web; su web -c '/suid/busybox crontab -l'",
        "job",
    ),
    (
        "file capability",
        "su web -c '/cap/busybox grep CapPrm /proc/self/status'",
        "CapPrm:\t0000000000002000",
    ),
    ("jail", "chroot / id -u", "0"),
    ("terminal server", "exec 3<>/dev/ptmx; stat -c %u:%g /dev/pts/0", "0:5"),
    ("runtime that reads its limits", "ls /sys/class/net | grep -x lo; ulimit -n", "lo\n1024"),
];

fn range() -> IdRange {
    IdRange::nth(7).expect("a range")
}

fn mapped(config: ContainerConfig) -> ContainerConfig {
    ContainerConfig { user_namespace: UserNamespace::Range(range()), ..config }
}

fn owners(path: &Path) -> (u32, u32) {
    let about = fs::symlink_metadata(path).expect("it exists");
    (about.uid(), about.gid())
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("chmod");
}

fn shell(script: &str) -> ExecConfig {
    ExecConfig { args: ["sh", "-c", script].map(str::to_owned).to_vec(), ..ExecConfig::default() }
}

async fn enter(place: &Place, program: &ExecConfig, input: &[u8]) -> Output {
    let mut child = place.containers.enter("c", program).expect("enter");
    let mut stdin = child.stdin.take().expect("piped");
    // The program may close its input early.
    let fed = async move { drop(stdin.write_all(input).await) };
    within(async { tokio::join!(fed, child.wait_with_output()).1 }).await.expect("output")
}

/// Returns the output of a further program, followed by its errors.
async fn output_of(place: &Place, program: &ExecConfig) -> String {
    let output = enter(place, program, b"").await;
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim_end().to_owned()
}

#[tokio::test]
async fn twenty_kinds_of_images_run_unchanged() {
    let place = Place::default();
    for dir in ["image/old/below", "image/suid", "image/cap"] {
        fs::create_dir_all(place.path(dir)).expect("mkdir");
    }
    for copy in ["image/suid/busybox", "image/cap/busybox"] {
        fs::copy(swarm_sys::testing::program("busybox"), place.path(copy)).expect("copy");
    }
    set_mode(&place.path("image/suid/busybox"), 0o4755);
    // Version 2, effective, `CAP_NET_RAW`.
    let net_raw = [0x0200_0001_u32, 1 << 13, 0, 0, 0].map(u32::to_le_bytes).concat();
    xattr::set(place.path("image/cap/busybox"), "security.capability", &net_raw).expect("setcap");
    for (number, (kind, script, expected)) in IMAGES.into_iter().enumerate() {
        let (id, volume) = (format!("c{number}"), place.path(&format!("volume{number}")));
        fs::create_dir(&volume).expect("mkdir");
        let config = place.shell(&format!("umask 0; {ROOT_ID}; {script}"));
        let config = ContainerConfig { mounts: vec![bind(&volume, "/data", false)], ..mapped(config) };
        let (exit, output) = place.run(&id, config).await;
        assert_eq!((exit.code, output), (0, format!("{}\n{expected}", range().root())), "{kind}");
    }
}

#[tokio::test]
async fn files_on_disk_have_the_owners_that_the_container_sees() {
    let place = Place::default();
    let volume = place.path("volume");
    fs::create_dir(&volume).expect("mkdir");
    let with_volume = |script: &str| {
        let tmpfs =
            Mount::Tmpfs { target: "/t".into(), size_bytes: 0, mode: 0, options: vec!["uid=33".into()] };
        ContainerConfig { mounts: vec![bind(&volume, "/data", false), tmpfs], ..place.shell(script) }
    };
    place.run("before", with_volume("touch /data/old; chown 12:13 /data/old")).await;
    let script = "stat -c %u:%g / /data/old /t /dev/null; touch /new /data/new /data/root; chown 33:34 /new /data/new; \
                  rm /etc/plain; mknod /null c 1 3 2>&1";
    let (_, output) = place.run("c", mapped(with_volume(script))).await;
    assert_eq!(output, "0:0\n12:13\n33:0\n0:0\nmknod: /null: Operation not permitted");
    let upper = place.path("containers/c/upper");
    let found = [upper.join("new"), upper.join("etc/plain"), volume.join("new"), volume.join("root")];
    assert_eq!(found.map(|path| owners(&path)), [(33, 34), (0, 0), (33, 34), (0, 0)]);
    assert_eq!(place.run("after", with_volume("stat -c %u:%g /data/new")).await.1, "33:34");
}

#[tokio::test]
async fn exec_cp_and_debug_see_the_ids_of_the_container() {
    let place = Place::default();
    let config = ContainerConfig { init: true, ..mapped(place.config(&["sleep", "1000"])) };
    place.containers.create("c", config).await.expect("create");
    let first = place.containers.start("c").await.expect("start").init.pid;
    let root = range().root();
    assert_eq!(owners(Path::new(&format!("/proc/{first}"))), (root, root));

    let script = format!("{ROOT_ID}; id -u >>/dev/stdout");
    let as_user = |user: &str| ExecConfig { user: user.into(), ..shell(&script) };
    assert_eq!(output_of(&place, &as_user("")).await, format!("{root}\n0"));
    assert_eq!(output_of(&place, &as_user("web")).await, format!("{root}\n33"));
    let refused = output_of(&place, &as_user("70000")).await;
    assert!(
        refused.ends_with("its user 70000 is above 65535: create the container with --userns=host"),
        "{refused}"
    );

    assert_eq!(output_of(&place, &shell("mkdir /a; touch /a/file; chown 12:34 /a/file")).await, "");
    let files = |work| ExecConfig { files: Some(work), ..ExecConfig::default() };
    let read = FileWork::Read { path: "/a".into(), only_look: false, name: "copy".into(), follow: false };
    let read = enter(&place, &files(read), b"").await.stdout;
    let archive = &read[read.iter().position(|byte| *byte == b'\n').expect("a line") + 1..];
    let mut entries = tar::Archive::new(archive);
    let users =
        entries.entries().expect("entries").map(|entry| entry.expect("whole").header().uid().expect("uid"));
    assert_eq!(users.collect::<Vec<_>>(), [0, 12]);
    let written = enter(&place, &files(FileWork::Write { path: "/tmp".into(), owner: None }), archive).await;
    assert!(written.status.success(), "{written:?}");
    assert_eq!(owners(&place.path("containers/c/upper/tmp/copy/file")), (12, 34));

    // The file of a user whom the container does not have.
    let (mut foreign, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(0);
    header.set_mode(0o4600);
    header.set_uid(197_609);
    header.set_gid(34);
    foreign.append_data(&mut header, "key", std::io::empty()).expect("append");
    let write = files(FileWork::Write { path: "/tmp".into(), owner: None });
    let written = enter(&place, &write, &foreign.into_inner().expect("archive")).await;
    assert!(written.status.success(), "{written:?}");
    assert_eq!(output_of(&place, &shell("stat -c %u:%g:%a /tmp/key")).await, "0:34:600");

    let script = "touch /made; stat -c %u /made /bin/busybox /proc/1/root/a/file";
    let debug = ExecConfig { layers: vec![place.path("image")], ..shell(script) };
    assert_eq!(output_of(&place, &debug).await, "0\n0\n12");
}

#[tokio::test]
async fn obstacles_that_show_during_the_start_cost_only_the_user_namespace() {
    let place = Place::default();
    fs::write(place.path("image/etc/passwd"), "high:x:100000:0::/:/bin/sh\n").expect("write");
    let foreign = place.path("foreign");
    fs::create_dir(&foreign).expect("mkdir");
    chown(&foreign, Some(100_000), None).expect("chown");
    let plain = || mapped(place.shell(ROOT_ID));
    let high = || ContainerConfig { user: "high".into(), ..plain() };
    let with_bind = |source: &Path| ContainerConfig { mounts: vec![bind(source, "/m", true)], ..plain() };
    for (id, config, why) in [
        ("a", ContainerConfig { has_unknown_ids: true, ..high() }, "its user 100000 is above 65535"),
        ("b", with_bind(Path::new("/proc/sys")), "the mount at /m cannot map owners"),
        ("c", with_bind(&foreign), "the owner of the mount at /m is above 65535"),
    ] {
        assert_eq!(place.run(id, config).await.1, "0", "{why}");
        let found = place.containers.config(id).expect("it exists").user_namespace;
        assert_eq!(found, UserNamespace::RuledOut(why.into()));
    }
    // An image that hides a user from the daemon.
    place.containers.create("d", high()).await.expect("create");
    let failure = place.containers.start("d").await;
    let Err(StartError::Failed { message, .. }) = failure else { panic!("{failure:?}") };
    assert!(message.ends_with("above 65535: create the container with --userns=host"), "{message}");
}

#[tokio::test]
async fn a_container_cannot_leave_its_user_namespace_by_a_restart() {
    let place = Place::default();
    let config = mapped(place.shell("echo root:x:0:70000::/:/bin/sh >/etc/passwd"));
    assert_eq!(place.run("c", config.clone()).await.0.code, 0);
    place.containers.renew("c", config).await.expect("renew");
    let failure = place.containers.start("c").await;
    let Err(StartError::Failed { message, .. }) = failure else { panic!("{failure:?}") };
    let expected = "its group 70000 is above 65535: create the container with --userns=host";
    assert!(message.ends_with(expected), "{message}");
    assert_eq!(place.containers.config("c").expect("it exists").user_namespace.range(), Some(range()));
}

async fn daemon(place: &Place) -> RuntimeExecutor {
    let executor = place.executor();
    let archive = crate::support::archive(&place.path("image"), "test:1");
    let archive = futures::stream::once(async { Ok(archive.into()) }).boxed();
    executor.images().load(archive).await.expect("load");
    executor
}

fn container(id: &str, script: &str, change: impl FnOnce(&mut TaskSpec)) -> Task {
    let mut spec = TaskSpec::default();
    spec.container.image = "test:1".into();
    spec.container.args = ["sh", "-c", script].map(str::to_owned).to_vec();
    spec.container.privileges.userns = Userns::Private;
    change(&mut spec);
    Task { id: id.into(), service: STANDALONE.into(), spec: Arc::new(spec), ..Task::default() }
}

/// Runs a container until it ends, and returns its output.
async fn run(executor: &RuntimeExecutor, task: &Task) -> String {
    within(executor.start(task)).await.expect("start");
    within(executor.wait(task.id)).await.expect("wait");
    let options = LogOptions { stdout: true, stderr: true, ..LogOptions::default() };
    let lines = executor.logs(task.id, options);
    let lines = lines.map(|line| String::from_utf8_lossy(&line.expect("readable").data).into_owned());
    lines.collect::<Vec<_>>().await.join("\n")
}

#[tokio::test]
async fn a_container_that_requires_a_user_namespace_does_not_start_without() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let required = |id: &str, change: fn(&mut TaskSpec)| {
        container(id, "cat /proc/self/uid_map", |spec| {
            spec.container.privileges.userns = Userns::Required;
            change(spec);
        })
    };
    let plain = required("plain", |_| {});
    within(executor.prepare(&plain)).await.expect("prepare");
    let map = run(&executor, &plain).await;
    assert_ne!(map.split_whitespace().nth(1), Some("0"), "{map}");
    let group = required("group", |spec| spec.container.groups.push("70000".into()));
    let refused = within(executor.prepare(&group)).await.expect_err("no namespace has the group").to_string();
    assert!(refused.contains("requires a user namespace, but its group 70000"), "{refused}");

    // Only the supervisor finds this obstacle, as it does those in the files of an image.
    let mut config = mapped(place.shell("true"));
    (config.user, config.requires_user_namespace) = ("70000".into(), true);
    place.containers.create("late", config).await.expect("create");
    let failure = place.containers.start("late").await;
    let Err(StartError::Failed { message, .. }) = failure else { panic!("{failure:?}") };
    assert!(message.contains("requires a user namespace, but its user 70000"), "{message}");
}

#[tokio::test]
async fn the_high_ids_of_an_image_are_mapped() {
    let place = Place::default();
    fs::write(place.path("image/etc/passwd"), "high:x:100000:0::/:/bin/sh\nother:x:200000:0::/:/bin/sh\n")
        .expect("write");
    fs::write(place.path("image/etc/group"), "many:x:4000000000:high\n").expect("write");
    fs::create_dir_all(place.path("image/seed/below")).expect("mkdir");
    chown(place.path("image/seed"), Some(100_000), None).expect("chown");
    chown(place.path("image/seed/below"), Some(300_000), Some(300_001)).expect("chown");
    let executor = daemon(&place).await;
    let script =
        format!("id -u; id -G; touch /seed/a; stat -c %u:%g /seed/a /seed/below; {ROOT_ID} | head -n 1");
    let task = container("high", &script, |spec| {
        spec.container.user = "high".into();
        let kind = MountKind::Volume(VolumeMount::default());
        spec.container.mounts =
            vec![SpecMount { kind, source: "seed".into(), target: "/seed".into(), read_only: false }];
    });
    let root = IdRange::nth(0).expect("a range").root();
    assert_eq!(run(&executor, &task).await, format!("100000\n0 4000000000\n100000:0\n300000:300001\n{root}"));
    assert_eq!(run(&executor, &container("other", "su other -c 'id -u'", |_| {})).await, "200000");
    for id in ["high", "other"] {
        executor.remove(id.into()).await.expect("remove");
    }
}

#[tokio::test]
async fn high_owners_in_layers_bind_mounts_and_variables_are_mapped() {
    let place = Place::default();
    for (dir, owner) in [("image/opt/app", 197_609), ("home/alice/private", 1_234_567)] {
        fs::create_dir_all(place.path(dir).join("below")).expect("mkdir");
        chown(place.path(dir), Some(owner), Some(owner + 1)).expect("chown");
        set_mode(&place.path(dir), 0o700);
    }
    let executor = daemon(&place).await;
    let with_home = |id: &str, script: &str, userns| {
        container(id, &format!("{script}; {ROOT_ID} | head -n 1"), |spec| {
            let propagation = Propagation::RPrivate;
            let kind = MountKind::Bind {
                propagation,
                recursive: true,
                writable_below: false,
                make_source: false,
                follow: Default::default(),
            };
            let source = place.path("home").display().to_string();
            spec.container.mounts =
                vec![SpecMount { kind, source, target: "/home".into(), read_only: false }];
            (spec.container.env, spec.container.privileges.userns) = (vec!["PUID=300000".into()], userns);
        })
    };
    let script = "rm -r /opt/app; cd /home/alice/private; chown $PUID below; stat -c %u . below";
    let root = IdRange::nth(0).expect("a range").root();
    let output = run(&executor, &with_home("few", script, Userns::Private)).await;
    assert_eq!(output, format!("1234567\n300000\n{root}"));

    for user in 400_000..400_200 {
        let home = place.path(&format!("home/{user}"));
        fs::create_dir(&home).expect("mkdir");
        chown(&home, Some(user), None).expect("chown");
    }
    assert_eq!(run(&executor, &with_home("many", "true", Userns::Private)).await, "0");
    // It has the range of `few`, with which it shares the mount.
    assert_eq!(run(&executor, &with_home("required", "true", Userns::Required)).await, root.to_string());

    // Too many files for the search, which ends before it reaches the lower level.
    for number in 0..4096 {
        fs::write(place.path(&format!("home/file{number}")), "").expect("write");
    }
    let key = place.path("home/alice/private/below/key");
    fs::write(&key, "secret\n").expect("write");
    chown(&key, Some(1_900_000_000), Some(1_900_000_001)).expect("chown");
    set_mode(&key, 0o600);
    let script = "cd /home/alice/private/below; cat key; stat -c %u key; rm key";
    let output = run(&executor, &with_home("large", script, Userns::Private)).await;
    assert_eq!((output, key.exists()), (format!("secret\n1900000000\n{root}"), false));
    for id in ["few", "many", "required", "large"] {
        executor.remove(id.into()).await.expect("remove");
    }
}

#[tokio::test]
async fn only_a_container_with_net_admin_uses_the_tun_device() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let script = "t=/dev/net/tun; (mkdir -p /dev/net; [ -c $t ] || mknod $t c 10 200; chmod 600 $t && true <>$t) 2>&-; echo $?";
    for (id, userns, capability, expected) in [
        ("own", Userns::Required, "CAP_NET_ADMIN", "0"),
        ("host", Userns::Host, "CAP_NET_ADMIN", "0"),
        ("plain", Userns::Host, "CAP_CHOWN", "1"),
    ] {
        let task = container(id, script, |spec| {
            (spec.container.privileges.userns, spec.container.privileges.cap_add) =
                (userns, vec![capability.into()]);
        });
        assert_eq!(run(&executor, &task).await, expected, "{id}");
        executor.remove(task.id).await.expect("remove");
    }
}

#[tokio::test]
async fn a_prepared_container_that_lost_its_user_namespace_is_discarded() {
    let place = Place::default();
    let joined = ContainerConfig { network: Network::Namespace(place.path("gone")), ..place.shell("true") };
    // The last one gets its user namespace only when it starts.
    for (id, config) in
        [("lost", mapped(joined.clone())), ("host", joined), ("own", mapped(place.shell("true")))]
    {
        place.containers.create(id, config).await.expect("create");
    }
    let found = place.containers.recover().await.expect("recover");
    let mut ids: Vec<&str> = found.iter().map(|found| found.id.as_str()).collect();
    ids.sort_unstable();
    assert_eq!(ids, ["host", "own"]);
    place.containers.create("lost", mapped(place.shell("true"))).await.expect("create it again");
    for id in ["lost", "host", "own"] {
        place.containers.remove(id).await.expect("remove");
    }
}

fn namespace(status: &ContainerStatus) -> String {
    fs::read_link(format!("/proc/{}/ns/user", status.pid)).expect("it runs").display().to_string()
}

#[tokio::test]
async fn containers_have_their_own_ranges_unless_they_share_a_namespace() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let first = container("first", "sleep 1000", |spec| spec.standalone.isolation.ipc = Ipc::Shareable);
    let started = within(executor.start(&first)).await.expect("start");
    assert_eq!(started.without_userns, "");
    let host = container("host", "sleep 1000", |spec| spec.container.privileges.host_pid = true);
    let without = within(executor.start(&host)).await.expect("start").without_userns;
    assert_eq!(without, "it uses the host's PID namespace");

    drop(executor);
    let executor = place.executor();
    executor.recover().await.expect("recover");
    let found = executor.recover_standalone().await.expect("recover");
    let reasons: Vec<&str> = found.iter().map(|(_, found)| found.container.without_userns.as_str()).collect();
    assert_eq!(reasons, ["", without.as_str()]);
    let second = IdRange::nth(1).expect("a range").root().to_string();
    assert_eq!(run(&executor, &container("second", ROOT_ID, |_| {})).await, second);
    let script = "readlink /proc/self/ns/user";
    let joining = [
        container("net", script, |spec| spec.container.network = ContainerNetwork::Container(first.id)),
        container("pid", script, |spec| spec.standalone.isolation.pid_of = Some(first.id)),
        container("ipc", script, |spec| spec.standalone.isolation.ipc = Ipc::Container(first.id)),
    ];
    for task in &joining {
        assert_eq!(run(&executor, task).await, namespace(&started), "{}", task.id);
    }
    for id in ["net", "pid", "ipc", "second", "host", "first"] {
        executor.remove(id.into()).await.expect("remove");
    }
    assert_eq!(fs::read_dir(place.path("id-ranges")).expect("it exists").count(), 0);
}

#[tokio::test]
async fn secrets_diff_and_commit_have_the_ids_of_the_container() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let mut secret = DataObject { id: "s1".into(), kind: DataKind::Secret, ..DataObject::default() };
    secret.spec.content = b"word\n".to_vec().into();
    let (kind, id) = (secret.kind, secret.id);
    let reference =
        DataReference { kind, id, name: "key".into(), mode: 0o400, uid: 33, ..DataReference::default() };
    executor.put_data(vec![Arc::new(secret)]);
    let script = "su web -c 'cat /run/secrets/key'; touch /made; chown 12:34 /made; stat -c %u:%g /etc/hosts";
    let task = container("c1", script, |spec| spec.container.data = vec![reference.clone()]);
    assert_eq!(run(&executor, &task).await, "word\n0:0");
    let without = container("c2", &format!("{ROOT_ID}; stat -c %u:%g /run/secrets/key"), |spec| {
        spec.container.data =
            vec![reference.clone(), DataReference { name: "high".into(), uid: 70_000, ..reference }];
    });
    assert_eq!(run(&executor, &without).await, "0\n33:0");

    let changes = executor.tasks().changed_files(task.id).await.expect("changes");
    assert!(changes.iter().any(|file| file.path == "/made"), "{changes:?}");
    let commit = Commit { task: task.id, names: vec!["made:1".into()], ..Commit::default() };
    executor.images().commit(commit).await.expect("commit");
    let again = container("c3", "stat -c %u:%g /made", |spec| spec.container.image = "made:1".into());
    assert_eq!(run(&executor, &again).await, "12:34");
    for id in ["c1", "c2", "c3"] {
        executor.remove(id.into()).await.expect("remove");
    }
}

#[tokio::test]
async fn steps_of_a_build_have_a_user_namespace() {
    let node = Node::new("userns");
    let text = format!(
        "FROM scratch\nCOPY busybox /bin/busybox\nRUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]\n\
         RUN {ROOT_ID}; touch /a; chown 12:34 /a\nRUN stat -c owners=%u:%g /a\n\
         COPY --chown=100001:197121 busybox /app/b\nRUN touch /app/c; chown 2000000000 /app/c; rm /app/b\n\
         USER 2000000000\nRUN echo >/app/c; stat -c high=%u /app/c; {ROOT_ID} | sed s/^/last=/\n"
    );
    let build = Build { user_namespaces: true, no_network: true, ..Build::default() };
    let (_, output) = node.build(&text, &[], build).await.expect("build");
    let root = IdRange::nth(16_000).expect("a range").root().to_string();
    assert!(output.contains(&root) && output.contains("owners=12:34"), "{output}");
    assert!(output.contains("high=2000000000") && output.contains(&format!("last={root}")), "{output}");
    node.assert_clean().await;
}
