//! Files of running containers, processes that outlive their program, and tools from other images.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Output};

use swarm_worker_runtime::container::ContainerConfig;
use swarm_worker_runtime::container::config::Limits;
use swarm_worker_shim::enter::ExecConfig;
use swarm_worker_shim::files::{FileWork, Found, MISSING};
use tokio::io::AsyncWriteExt;

use crate::support::{Place, within};

fn shell(script: &str) -> ExecConfig {
    ExecConfig { args: ["sh", "-c", script].map(str::to_owned).to_vec(), ..ExecConfig::default() }
}

async fn run(place: &Place, program: &ExecConfig, input: &[u8]) -> Output {
    let mut child = place.containers.enter("c", program).expect("enter");
    let mut stdin = child.stdin.take().expect("piped");
    // The program may close its input early.
    let fed = async move { drop(stdin.write_all(input).await) };
    within(async { tokio::join!(fed, child.wait_with_output()).1 }).await.expect("output")
}

async fn said(place: &Place, script: &str) -> String {
    let output = run(place, &shell(script), b"").await;
    String::from_utf8(output.stdout).expect("utf-8").trim_end().to_owned()
}

fn read(path: &str, name: &str) -> ExecConfig {
    let work = FileWork::Read { path: path.into(), only_look: false, name: name.into(), follow: false };
    ExecConfig { files: Some(work), ..ExecConfig::default() }
}

fn write(path: &str) -> ExecConfig {
    ExecConfig { files: Some(FileWork::Write { path: path.into(), owner: None }), ..ExecConfig::default() }
}

/// Splits the output into the description of the file and the archive.
fn parts(output: &Output) -> (Found, &[u8]) {
    let end = output.stdout.iter().position(|byte| *byte == b'\n').expect("a line");
    (serde_json::from_slice(&output.stdout[..end]).expect("what was found"), &output.stdout[end + 1..])
}

#[tokio::test]
async fn files_go_out_and_in_with_their_owners() {
    let place = Place::default();
    place.begin("c", place.config(&["sleep", "1000"])).await.expect("start");
    said(&place, "mkdir -p /a/b; echo text > /a/b/file; chown 12:34 /a/b/file; ln -s b/file /a/link").await;
    let output = run(&place, &read("/a", "copy"), b"").await;
    let (found, archive) = parts(&output);
    assert_eq!((output.status.code(), found.name.as_str(), found.leads_to_folder), (Some(0), "a", true));
    let back = run(&place, &write("/tmp"), archive).await;
    assert_eq!(back.status.code(), Some(0), "{}", String::from_utf8_lossy(&back.stderr));
    assert_eq!(said(&place, "cat /tmp/copy/link; stat -c %u:%g /tmp/copy/b/file").await, "text\n12:34");
}

#[tokio::test]
async fn files_are_there_before_the_container_runs_and_after() {
    let place = Place::default();
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(6);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    archive.append_data(&mut header, "given", &b"before"[..]).expect("add");
    let archive = archive.into_inner().expect("archive");
    place.containers.create("c", place.config(&["sh", "-c", "cat /given > /made"])).await.expect("create");
    let written = run(&place, &write("/"), &archive).await;
    assert_eq!(written.status.code(), Some(0), "{}", String::from_utf8_lossy(&written.stderr));
    place.containers.start("c").await.expect("start");
    within(place.containers.wait("c")).await.expect("end");
    let output = run(&place, &read("/made", ""), b"").await;
    let mut archive = tar::Archive::new(parts(&output).1);
    let mut made = archive.entries().expect("entries").next().expect("a file").expect("whole");
    assert_eq!(std::io::read_to_string(&mut made).expect("text"), "before");
    assert!(place.containers.enter("c", &shell("true")).is_err(), "no program runs in it");
}

#[tokio::test]
async fn no_path_leads_out_of_the_container() {
    let place = Place::default();
    place.begin("c", place.config(&["sleep", "1000"])).await.expect("start");
    let outside = place.path("outside");
    std::fs::write(&outside, "the host's").expect("write");
    for path in [format!("/..{}", outside.display()), outside.display().to_string()] {
        assert_eq!(run(&place, &read(&path, ""), b"").await.status.code(), Some(MISSING), "{path}");
    }
    // Links to open files of a process are not followed.
    said(&place, "ln -s /proc/self/cwd /way").await;
    assert_ne!(run(&place, &write("/way"), b"").await.status.code(), Some(0));
    assert_eq!(run(&place, &write("/none"), b"").await.status.code(), Some(MISSING));
}

#[tokio::test]
async fn a_program_can_be_left_alone() {
    let place = Place::default();
    place.begin("c", place.config(&["sleep", "1000"])).await.expect("start");
    let detached = ExecConfig { detach: true, ..shell("echo there > /left; exec sleep 2000") };
    assert_eq!(run(&place, &detached, b"").await.status.code(), Some(0));
    within(async { while said(&place, "cat /left").await != "there" {} }).await;
    assert_eq!(said(&place, "ps | grep -c '[s]leep 2000'").await, "1");
    let missing = ExecConfig { detach: true, args: vec!["no-such".into()], ..ExecConfig::default() };
    let failed = run(&place, &missing, b"").await;
    assert_eq!(failed.status.code(), Some(127));
    assert!(String::from_utf8_lossy(&failed.stderr).contains("no-such"));
}

#[tokio::test]
async fn another_images_tools_see_the_containers_processes_and_files() {
    let place = Place::default();
    let plain = place.config(&["sleep", "1000"]);
    let tools = place.path("tools");
    std::fs::create_dir(&tools).expect("mkdir");
    std::fs::write(tools.join("only-here"), "").expect("write");
    let layers = [&[tools][..], &plain.layers].concat();
    place.begin("c", ContainerConfig { hostname: "h".into(), ..plain }).await.expect("start");
    said(&place, "echo secret > /own").await;
    let script = "ls /only-here /own; cat /proc/1/comm /proc/1/root/own; hostname; echo x > /new";
    let output = run(&place, &ExecConfig { layers, ..shell(script) }, b"").await;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(text, "/only-here\nsleep\nsecret\nh\n", "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(said(&place, "ls /new 2>/dev/null").await, "", "the container is as it was");
}

/// Runs a program of the machine, and returns whether it has succeeded.
fn tool(name: &str, args: &[&str], paths: &[&Path]) -> bool {
    let done = Command::new(name).args(args).args(paths).output().expect("the program runs");
    done.status.success()
}

/// Ends the mount also if the test fails.
struct Mounted<'a>(&'a Path);

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        let _unmounted = nix::mount::umount2(self.0, nix::mount::MntFlags::MNT_DETACH);
    }
}

#[tokio::test]
async fn the_files_of_a_container_have_a_limit() {
    let mut place = Place::default();
    let (disk, dir) = (place.path("disk"), place.path("containers"));
    let limited = |place: &Place, bytes, script| {
        let limits = Limits { disk_bytes: bytes, ..Limits::default() };
        ContainerConfig { limits, ..place.shell(script) }
    };
    let all = Limits { disk_bytes: 4 << 20, ..Limits::default() };
    assert!(place.containers.check_limits(&all).is_err_and(|why| why.contains("prjquota")));
    File::create(&disk).and_then(|disk| disk.set_len(64 << 20)).expect("make a disk");
    assert!(tool("mkfs.ext4", &["-q", "-O", "quota,project", "-E", "quotatype=prjquota"], &[&disk]));
    if !tool("mount", &["-o", "loop,prjquota"], &[&disk, &dir]) {
        swarm_sys::testing::skip("this kernel has no project quotas, so only the rejection was tested");
        return;
    }
    let mounted = Mounted(&dir);
    place.reopen();
    assert_eq!(place.containers.check_limits(&all), Ok(()));
    let script = "for name in a b; do dd if=/dev/zero of=/$name bs=1M count=3 2>/dev/null && echo $name; done; mv /a /c";
    let (exit, output) = place.run("c", limited(&place, 4 << 20, script)).await;
    assert_eq!((exit.code, output.as_str()), (0, "a"), "the second one does not fit");
    let (_, output) = place.run("free", limited(&place, 0, script)).await;
    assert_eq!(output, "a\nb");
    for id in ["c", "free"] {
        place.containers.remove(id).await.expect("remove");
    }
    drop(mounted);
    place.assert_clean();
}
