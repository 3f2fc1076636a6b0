//! Two clusters save and remove copies at the same time in one repository, in each kind of place. A copy that was reported as
//! saved is always whole.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, unshare};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use crate::backend::Backend;
use crate::repository::{Repository, User};
use crate::sftp::Sftp;
use crate::store::{self, Login, Store};
use crate::testing::{PASSWORD, read, save, user_at};

const SIZE: usize = 300_000;
/// Variable with the program of an S3 server, which Debian lacks: MinIO. `.ci/run` installs it.
const S3_SERVER: &str = "SWARM_S3_SERVER";
const LOGIN: &str = "a-user-and-password";

/// Opens the repository as a node of one of the clusters. Both nodes have the same hostname.
fn open(store: Box<dyn Store>, node: &str) -> Repository {
    let user = User { node: node.into(), ..user_at("m1", 1_000_000) };
    Repository::open_store(Backend::new(store), PASSWORD, &user, true).unwrap()
}

fn use_together(place: &(impl Fn() -> Box<dyn Store> + Sync)) {
    open(place(), "n1");
    let use_one = |node: &str| {
        let mut copies = Vec::new();
        for name in ["monday", "tuesday", "wednesday"] {
            // The clusters have the same data, so each refers to what the other one has saved.
            let saved = save(open(place(), node), name, SIZE).unwrap();
            copies.push(saved.id.to_hex().to_string());
            if let [first, _, ..] = &copies[..] {
                open(place(), node).remove(std::slice::from_ref(first)).unwrap();
                copies.remove(0);
            }
            for copy in &copies {
                assert_eq!(read(open(place(), node), copy).unwrap(), SIZE, "{node}: {name}");
            }
        }
        copies
    };
    let left: Vec<String> = std::thread::scope(|scope| {
        let clusters = ["n1", "n2"].map(|node| scope.spawn(move || use_one(node)));
        clusters.into_iter().flat_map(|cluster| cluster.join().unwrap()).collect()
    });
    assert_eq!(open(place(), "n1").snapshots().unwrap().len(), left.len());
    for copy in left {
        assert_eq!(read(open(place(), "n2"), &copy).unwrap(), SIZE);
    }
    assert!(place().list("locks").unwrap().is_empty());
}

#[test]
fn two_clusters_use_a_folder() {
    let dir = tempfile::tempdir().unwrap();
    use_together(&|| store::open(&dir.path().display().to_string(), &Login::new()).unwrap());
}

#[test]
#[ignore = "needs sftp-server"]
fn two_clusters_use_an_sftp_server() {
    let dir = tempfile::tempdir().unwrap();
    use_together(&|| Box::new(Sftp::local(dir.path())));
}

/// The S3 server, which ends with the test.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
#[ignore = "needs root, ip"]
fn two_clusters_use_an_s3_server() {
    let Some(program) = std::env::var(S3_SERVER).ok().filter(|path| !path.is_empty()) else {
        swarm_sys::testing::skip_missing(&format!("{S3_SERVER} does not name the binary of an S3 server"));
        return;
    };
    // Only this thread and what it starts: the server looks for newer versions of itself on the internet.
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
    let dir = tempfile::tempdir().unwrap();
    let mut server = Command::new(program);
    server.args(["server", "--quiet", "--address", "127.0.0.1:9000"]).arg(dir.path().join("data"));
    server.env("HOME", dir.path()).env("MINIO_BROWSER", "off").env("MINIO_UPDATE", "off");
    server.env("MINIO_ROOT_USER", LOGIN).env("MINIO_ROOT_PASSWORD", LOGIN);
    let _server = Server(server.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    let began = Instant::now();
    while TcpStream::connect("127.0.0.1:9000").is_err() {
        assert!(began.elapsed() < Duration::from_secs(60), "the S3 server does not start");
        std::thread::sleep(Duration::from_millis(50));
    }
    let url = "http://127.0.0.1:9000".parse().unwrap();
    let bucket = Bucket::new(url, UrlStyle::Path, "backups", "us-east-1").unwrap();
    let made = bucket.create_bucket(&Credentials::new(LOGIN, LOGIN)).sign(Duration::from_secs(60));
    let login: Login =
        ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| (name.to_owned(), LOGIN.to_owned())).into();
    let place = || store::open("s3+http://127.0.0.1:9000/backups/shop", &login).unwrap();
    place(); // installs the library for TLS
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let answer = runtime.block_on(async {
        loop {
            let answer = reqwest::Client::new().put(made.clone()).send().await.unwrap().status();
            // The server listens before its disks are ready.
            if !answer.is_server_error() || began.elapsed() > Duration::from_secs(60) {
                break answer;
            }
        }
    });
    assert!(answer.is_success(), "make a bucket: {answer}");
    use_together(&place);
}
