//! [`Sftp`]: a repository on an SFTP server, reached with the program `ssh`. A lost connection is opened again.

#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod session;
mod wire;

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::Mutex;

use bytes::Bytes;
use nix::sys::memfd::{MFdFlags, memfd_create};
use swarm_sys::lock;

use crate::store::{HOST_KEYS, Login, Part, Store, clean, value};
use session::Session;

const ATTEMPTS: u32 = 3;
/// Most levels of folders in a listing. A repository has two; a link that the server follows can make them endless.
const DEEPEST: usize = 16;
const FOLDERS: [&str; 5] = ["data", "index", "keys", "locks", "snapshots"];

pub(crate) struct Sftp {
    place: String,
    /// Program and arguments that connect to the server.
    connect: Vec<String>,
    /// Path on the server.
    root: String,
    session: Mutex<Option<Session>>,
    /// True if the login has the keys of the server.
    is_pinned: bool,
    /// Files in memory with the private key and the known host keys.
    _secrets: Vec<File>,
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why)
}

/// Puts a text into memory where `ssh` can read it, and returns its path.
fn hidden(text: &str) -> io::Result<(File, String)> {
    let mut file = File::from(memfd_create(c"ssh", MFdFlags::MFD_CLOEXEC)?);
    // `ssh` refuses keys that others can read, and keys with other line ends.
    file.set_permissions(Permissions::from_mode(0o600))?;
    let text = clean(text).replace("\r\n", "\n");
    file.write_all(format!("{text}\n").as_bytes())?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
    Ok((file, path))
}

impl Sftp {
    /// `rest`: user, host, port and path.
    pub(crate) fn new(rest: &str, login: &Login) -> io::Result<Sftp> {
        let form = || invalid("an SFTP target must have the form sftp://USER@HOST/PATH".into());
        let (server, path) = rest.split_once('/').ok_or_else(form)?;
        let (user, host) = server.rsplit_once('@').map_or((None, server), |(user, host)| (Some(user), host));
        let path = path.trim_matches('/');
        // An IPv6 address is in brackets.
        let (host, port) = match host.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') => (host, Some(port)),
            _ => (host, None),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let is_bad =
            |text: &str| text.is_empty() || text.starts_with('-') || text.contains(char::is_whitespace);
        if is_bad(host) || path.is_empty() || port.is_some_and(|port| port.parse::<u16>().is_err()) {
            return Err(form());
        }
        if user.is_some_and(|user| is_bad(user) || user.contains(':')) {
            return Err(invalid(
                "an SFTP target URL must not contain a password: use the key SSH_KEY".into(),
            ));
        }
        let mut connect: Vec<String> =
            ["ssh", "-oBatchMode=yes", "-oConnectTimeout=10", "-oServerAliveInterval=15"]
                .map(str::to_owned)
                .into();
        connect.extend(["-oServerAliveCountMax=4", "-oLogLevel=ERROR"].map(str::to_owned));
        let mut secrets = Vec::new();
        if let Some(key) = value(login, "SSH_KEY") {
            let (file, path) = hidden(key)?;
            secrets.push(file);
            connect.extend(["-oIdentitiesOnly=yes".to_owned(), format!("-i{path}")]);
        }
        let known = value(login, HOST_KEYS);
        let is_pinned = known.is_some();
        match known {
            // A key that this node knows already counts, but none is added to its file: the cluster stores the keys.
            None => connect.extend(
                ["-oStrictHostKeyChecking=accept-new", "-oUserKnownHostsFile=/dev/null ~/.ssh/known_hosts"]
                    .map(str::to_owned),
            ),
            Some(known) => {
                let (file, path) = hidden(known)?;
                secrets.push(file);
                connect.extend([
                    "-oStrictHostKeyChecking=yes".to_owned(),
                    format!("-oUserKnownHostsFile={path}"),
                ]);
            }
        }
        connect.extend(port.map(|port| format!("-p{port}")));
        connect.extend(user.map(|user| format!("-l{user}")));
        connect.extend(["-s", host, "sftp"].map(str::to_owned));
        // `~` is the home folder of the user, where the server starts.
        let root = path.strip_prefix("~/").map_or_else(|| format!("/{path}"), str::to_owned);
        let place = format!("sftp://{server}/{path}");
        Ok(Sftp { place, connect, root, session: Mutex::default(), is_pinned, _secrets: secrets })
    }

    fn path(&self, path: &str) -> String {
        format!("{}/{path}", self.root).trim_end_matches('/').to_owned()
    }

    /// Runs an operation, on a new connection if the last one has failed.
    fn run<T>(&self, work: impl Fn(&mut Session) -> io::Result<T>) -> io::Result<T> {
        let mut current = lock(&self.session);
        for attempt in 1.. {
            let done = match current.take() {
                Some(session) => Ok(session),
                None => {
                    let mut command = Command::new(&self.connect[0]);
                    command.args(&self.connect[1..]);
                    Session::open(command)
                }
            };
            let error = match done {
                Ok(mut session) => match work(&mut session) {
                    // The server's answers do not end the connection.
                    Err(e) if !session.is_lost() => {
                        *current = Some(session);
                        return Err(e);
                    }
                    Err(e) => session.reason().unwrap_or(e),
                    done => {
                        *current = Some(session);
                        return done;
                    }
                },
                Err(e) => e,
            };
            if attempt == ATTEMPTS || error.kind() == io::ErrorKind::PermissionDenied {
                return Err(error);
            }
        }
        unreachable!("the loop ends at the last attempt")
    }
}

fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Creates a folder and those above it.
fn make(session: &mut Session, path: &str) -> io::Result<()> {
    if found(session.look(path))?.is_some() {
        return Ok(());
    }
    if let Some((above, _)) = path.rsplit_once('/').filter(|(above, _)| !above.is_empty()) {
        make(session, above)?;
    }
    // Another program may have made it meanwhile.
    session.make_folder(path).or_else(|e| session.look(path).map(drop).map_err(|_| e))
}

/// `depth`: number of folders between the listed one and this one.
fn add_files(
    session: &mut Session,
    folder: &str,
    depth: usize,
    files: &mut Vec<(String, u64)>,
) -> io::Result<()> {
    if depth > DEEPEST {
        return Err(io::Error::other(format!("{folder} is nested too deeply for a repository: remove it")));
    }
    for (name, about) in found(session.list(folder))?.unwrap_or_default() {
        match about.is_folder {
            true => add_files(session, &format!("{folder}/{name}"), depth + 1, files)?,
            false => files.push((name, about.size)),
        }
    }
    Ok(())
}

impl Store for Sftp {
    fn place(&self) -> String {
        self.place.clone()
    }

    fn create(&self) -> io::Result<()> {
        self.run(|session| FOLDERS.iter().try_for_each(|name| make(session, &self.path(name))))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        self.run(|session| {
            let mut files = Vec::new();
            add_files(session, &self.path(folder), 0, &mut files)?;
            Ok(files)
        })
    }

    fn size(&self, path: &str) -> io::Result<Option<u64>> {
        self.run(|session| Ok(found(session.look(&self.path(path)))?.map(|about| about.size)))
    }

    fn read(&self, path: &str, part: Option<Part>) -> io::Result<Bytes> {
        let path = self.path(path);
        self.run(|session| {
            let (offset, length) = match part {
                Some(part) => (part.offset.into(), part.length.into()),
                None => (0, session.look(&path)?.size),
            };
            session.read(&path, offset, length).map(Bytes::from)
        })
    }

    fn write(&self, path: &str, data: Bytes) -> io::Result<()> {
        let path = self.path(path);
        let unfinished = format!("{path}-tmp-{}", std::process::id());
        self.run(|session| {
            let written = match session.write(&unfinished, &data) {
                Err(e) if e.kind() == io::ErrorKind::NotFound => {
                    let (folder, _) = path.rsplit_once('/').unwrap_or_default();
                    make(session, folder)?;
                    session.write(&unfinished, &data)
                }
                written => written,
            };
            written.and_then(|()| session.rename(&unfinished, &path)).inspect_err(|_| {
                // Fails if there is none.
                let _removed = session.remove(&unfinished);
            })
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.run(|session| found(session.remove(&self.path(path))).map(drop))
    }

    fn host_keys(&self) -> io::Result<String> {
        if self.is_pinned {
            return Ok(String::new());
        }
        // `ssh` records the key of a session. `ssh-keyscan` would ignore this host's settings, and open more connections
        // than a rate limit allows. The first value of an option counts.
        let (_file, path) = hidden("")?;
        let mut command = Command::new(&self.connect[0]);
        command.arg(format!("-oUserKnownHostsFile={path}"));
        command.args(["-oGlobalKnownHostsFile=/dev/null", "-oControlPath=none", "-oCheckHostIP=no"]);
        command.args(&self.connect[1..]);
        Session::open(command)?.look(&self.path("config"))?;
        // Other nodes may know the server by another name.
        let for_any_name = |line: &str| Some(format!("* {}\n", line.split_once(' ')?.1));
        Ok(std::fs::read_to_string(path)?.lines().filter_map(for_any_name).collect())
    }
}

#[cfg(test)]
impl Sftp {
    /// Opens a folder by OpenSSH's server, without a connection between.
    pub(crate) fn local(folder: &std::path::Path) -> Sftp {
        let connect = vec![swarm_sys::testing::program("sftp-server").display().to_string()];
        let root = folder.display().to_string();
        Sftp {
            place: root.clone(),
            connect,
            root,
            session: Mutex::default(),
            is_pinned: true,
            _secrets: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs sftp-server"]
    fn files_are_written_and_found_at_a_real_server() {
        let dir = tempfile::tempdir().unwrap();
        let store = Sftp::local(&dir.path().join("a/b"));
        assert_eq!(store.list("data").unwrap(), []);
        assert_eq!(store.size("config").unwrap(), None);
        store.create().unwrap();
        let data: Vec<u8> = (0..5_000_000u32).map(|at| (at / 3).to_le_bytes()[0]).collect();
        store.write("data/ab/abc", data.clone().into()).unwrap();
        store.write("data/ab/abc", data.clone().into()).unwrap();
        store.write("config", Bytes::from_static(b"x")).unwrap();
        assert_eq!(store.list("data").unwrap(), [("abc".to_owned(), 5_000_000)]);
        assert_eq!(store.size("config").unwrap(), Some(1));
        assert!(store.read("data/ab/abc", None).unwrap() == data);
        let part = store.read("data/ab/abc", Some(Part { offset: 70_001, length: 100_000 })).unwrap();
        assert!(part == data[70_001..170_001]);
        let beyond = store.read("data/ab/abc", Some(Part { offset: 4_999_999, length: 2 })).unwrap_err();
        assert_eq!(beyond.kind(), io::ErrorKind::UnexpectedEof);
        // The server ends, and the next operation starts another one.
        lock(&store.session).as_mut().unwrap().kill();
        store.remove("config").unwrap();
        store.remove("config").unwrap();
        assert_eq!(store.read("config", None).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn replies_cannot_make_a_call_endless_or_its_result_wrong() {
        use fuzz::{END, HANDLE, OK, folder_entry, framed};
        use wire::kind;
        let server = |replies: &[&[u8]]| fuzz::session(fuzz::stream(&framed(replies))).unwrap();
        let data = |length: u8| [&[kind::DATA, 0, 0, 0, length][..], &vec![7; length.into()]].concat();
        assert_eq!(server(&[HANDLE, &data(1), &data(1), OK]).read("f", 0, 2).unwrap(), [7, 7]);
        for wrong in [0, 3] {
            let mut session = server(&[HANDLE, &data(wrong), OK]);
            assert_eq!(session.read("f", 0, 2).unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
            assert!(!session.is_lost(), "the handle was closed after {wrong} bytes");
        }
        assert_eq!(server(&[HANDLE]).read("f", 0, 1 << 62).unwrap_err().kind(), io::ErrorKind::OutOfMemory);
        assert!(
            server(&[&[kind::ATTRS, 0x80, 0, 0, 0, 0x80, 0, 0, 0]]).look("f").is_err(),
            "2^31 extensions"
        );
        let entry = folder_entry(true);
        let endless = add_files(&mut server(&[HANDLE, &entry, END, OK].repeat(100)), "d", 0, &mut Vec::new());
        assert!(endless.unwrap_err().to_string().contains("nested too deeply"));
    }

    #[test]
    fn a_key_is_only_in_memory() {
        let login = [("SSH_KEY".to_owned(), "\u{feff}a\r\nb".to_owned())].into();
        let store = Sftp::new("me@[::1]:2222/~/copies", &login).unwrap();
        assert_eq!(store.root, "copies");
        let path = store.connect.iter().find_map(|word| word.strip_prefix("-i")).unwrap();
        assert_eq!(std::fs::read_to_string(path).unwrap(), "a\nb\n");
        assert_eq!(std::fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(store.connect.ends_with(&["-p2222", "-lme", "-s", "::1", "sftp"].map(str::to_owned)));
        let login = [(HOST_KEYS.to_owned(), "host ssh-ed25519 AAAA".to_owned())].into();
        let known = Sftp::new("me@host/copies", &login).unwrap();
        assert!(known.host_keys().unwrap().is_empty());
        assert!(known.connect.contains(&"-oStrictHostKeyChecking=yes".to_owned()));
    }
}
