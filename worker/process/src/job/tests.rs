//! Tests with a job that is killed at each step of its life. A folder takes the place of the control group.

use std::fs;

use swarm_sys::process::Stat;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;

use super::*;

/// A job that starts another process, returns one line, and waits for the end of its input. It kills itself at the step
/// `$last`.
const SCRIPT: &str = r#"
step() { if [ "$last" = "$1" ]; then echo "killed after $1" >&2; kill -KILL $$; fi; }
step exec
echo $$ >> "$1/cgroup.procs"
step enter
sleep 120 > /dev/null 2>&1 &
echo $! >> "$1/cgroup.procs"
step fork
read -r request
step request
echo "$request" >&2
step message
read -r rest
"#;

struct Folder(PathBuf);

impl Cgroup for Folder {
    fn dirs(&self) -> Vec<PathBuf> {
        vec![self.0.clone()]
    }

    fn memory_bytes(&self) -> u64 {
        64 << 20
    }

    fn oom_killed(&self) -> bool {
        self.0.join("oom").exists()
    }

    fn processes(&self) -> Vec<i32> {
        let text = fs::read_to_string(self.0.join("cgroup.procs")).unwrap_or_default();
        let pids = text.lines().map(|pid| pid.parse::<i32>().unwrap());
        pids.filter(|pid| Stat::read(*pid).is_ok_and(|stat| stat.state != 'Z')).collect()
    }

    fn remove(&self) -> bool {
        self.processes().is_empty() && (!self.0.exists() || fs::remove_dir_all(&self.0).is_ok())
    }
}

fn cgroup(dir: &TempDir) -> Folder {
    Folder(dir.path().join("cgroup"))
}

/// Starts the job, and sends it the number 7.
async fn start(dir: &TempDir, killed_after: &str, stderr: Stderr) -> (Job, ChildStdin) {
    let script = dir.path().join("script");
    fs::write(&script, format!("last={killed_after}{SCRIPT}")).unwrap();
    fs::create_dir(cgroup(dir).0).unwrap();
    let (job, mut input) =
        Job::start(Path::new("sh"), script.to_str().unwrap(), Box::new(cgroup(dir)), Stdio::null(), stderr)
            .unwrap();
    drop(input.write_all(&line(&7).unwrap()).await); // fails if it has ended
    (job, input)
}

#[tokio::test]
async fn a_killed_job_is_reported_with_its_errors_and_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    for step in ["exec", "enter", "fork", "request", "message"] {
        for stderr in [Stderr::Messages, Stderr::File(dir.path().join("errors"))] {
            let has_message = step == "message" && matches!(stderr, Stderr::Messages);
            let (mut job, _input) = start(&dir, step, stderr).await;
            if has_message {
                assert_eq!(job.next_message::<u32>().await, Some(7));
            }
            assert_eq!(job.next_message::<u32>().await, None, "{step}");
            let text = job.early_end().await;
            assert_eq!(text, format!("ended early, signal: 9 (SIGKILL): killed after {step}"));
            assert!(job.end().await, "{step}");
            assert!(!cgroup(&dir).0.exists(), "{step}");
        }
    }
}

#[tokio::test]
async fn a_dropped_job_ends_with_the_processes_that_it_has_started() {
    let dir = tempfile::tempdir().unwrap();
    let (mut job, _input) = start(&dir, "never", Stderr::Messages).await;
    assert_eq!(job.next_message::<u32>().await, Some(7));
    assert_eq!(cgroup(&dir).processes().len(), 2);
    drop(job);
    let until = Instant::now() + END_TIMEOUT;
    while cgroup(&dir).0.exists() {
        assert!(Instant::now() < until, "{:?} still run", cgroup(&dir).processes());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn a_lack_of_memory_is_reported_with_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let (job, _input) = start(&dir, "exec", Stderr::Messages).await;
    assert_eq!(job.out_of_memory(), None);
    fs::write(cgroup(&dir).0.join("oom"), "").unwrap();
    assert_eq!(job.out_of_memory().as_deref(), Some("out of memory: limit 64 MiB"));
}

#[tokio::test]
async fn a_missing_program_leaves_no_control_group() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(cgroup(&dir).0).unwrap();
    let program = dir.path().join("missing");
    assert!(Job::start(&program, "--work", Box::new(cgroup(&dir)), Stdio::null(), Stderr::Messages).is_err());
    assert!(!cgroup(&dir).0.exists());
}

#[test]
fn a_control_group_is_entered_by_the_file_of_its_version() {
    let dir = tempfile::tempdir().unwrap();
    let dirs = || std::iter::once(dir.path().as_os_str().to_owned());
    let error = enter(dirs()).unwrap_err().to_string();
    assert!(error.starts_with(&format!("enter control group {}: ", dir.path().display())), "{error}");
    for name in ["cgroup.procs", "tasks"] {
        fs::write(dir.path().join(name), "").unwrap();
        enter(dirs()).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join(name)).unwrap(), "0");
    }
}
