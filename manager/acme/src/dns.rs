//! Entries in DNS by which an authority verifies a name (dns-01, RFC 8555, section 8.4). A program or web service of the user
//! sets them, with the interfaces of lego's providers `exec` and `httpreq`, which exist for most name servers.

use std::fmt;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use hickory_proto::rr::{RData, RecordType};
use reqwest::Client;
use swarm_sys::error::chain;
use tokio::net::lookup_host;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::resolver::{look_up, resolvers};

/// Time limit for the program or service. Some wait until all name servers have the entry.
const PATIENCE: Duration = Duration::from_secs(300);
/// Longest time until the name servers have the entry. The authority is called then in any case.
const SPREAD: Duration = Duration::from_secs(120);
/// Pause between two questions to the name servers.
const PAUSE: Duration = Duration::from_secs(2);
/// Most references from one name to another.
const REFERENCES: usize = 8;

/// Error: the program or service of the user has not set an entry.
#[derive(Debug)]
pub(crate) struct HookError(String);

impl fmt::Display for HookError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "set DNS record: {}", self.0)
    }
}

impl std::error::Error for HookError {}

/// An entry of the type TXT.
pub(crate) struct Entry {
    hook: String,
    /// Whole name with a dot at the end.
    name: String,
    value: String,
}

impl Entry {
    /// Sets the entry for a domain, and waits until its name servers have it.
    pub(crate) async fn set(hook: &str, domain: &str, value: String) -> Result<Entry, HookError> {
        let name = format!("_acme-challenge.{domain}");
        // Names that no DNS server has (RFC 6761, sections 6.3 and 6.4).
        let is_reserved = matches!(domain.rsplit('.').next(), Some("localhost" | "invalid"));
        let servers = if is_reserved { Vec::new() } else { resolvers().await };
        let name = referred(&servers, name).await;
        let entry = Entry { hook: hook.to_owned(), name: format!("{name}."), value };
        entry.call("present").await?;
        entry.spread(&servers).await;
        Ok(entry)
    }

    /// Removes the entry. One that stays does no harm.
    pub(crate) async fn remove(self) {
        drop(self.call("cleanup").await);
    }

    async fn call(&self, action: &str) -> Result<(), HookError> {
        let called = async {
            match self.hook.starts_with('/') {
                true => self.run(action).await,
                false => self.post(action).await,
            }
        };
        let late = |_| HookError(format!("{} timed out after {PATIENCE:?}", self.place()));
        timeout(PATIENCE, called).await.map_err(late)?
    }

    /// Returns the program or service, without a password in its URL.
    fn place(&self) -> &str {
        self.hook.rsplit_once('@').map_or(&self.hook, |(_, host)| host)
    }

    async fn run(&self, action: &str) -> Result<(), HookError> {
        let mut command = Command::new(&self.hook);
        command.args([action, &self.name, &self.value]).stdin(Stdio::null()).kill_on_drop(true);
        let failed = |why: String| HookError(format!("run {} {action}: {why}", self.hook));
        let ended = command.output().await;
        let ended =
            ended.map_err(|e| failed(format!("{e}: this program must be installed on every manager")))?;
        if ended.status.success() {
            return Ok(());
        }
        let output = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
        let last = output.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default().trim();
        Err(failed(format!("{}: {last}", ended.status)))
    }

    async fn post(&self, action: &str) -> Result<(), HookError> {
        let message = serde_json::json!({"fqdn": self.name, "value": self.value});
        let failed = |why: String| HookError(format!("POST to {}/{action}: {why}", self.place()));
        // The name and password in a URL are sent as a header.
        let wrong = |e: reqwest::Error| failed(chain(&e.without_url()));
        swarm_sys::tls::install_provider();
        let client = Client::builder().build().map_err(wrong)?;
        let answer = client.post(format!("{}/{action}", self.hook)).json(&message).send().await;
        let mut answer = answer.map_err(wrong)?;
        let status = answer.status();
        if status.is_success() {
            return Ok(());
        }
        let text = crate::content(&mut answer).await.unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        Err(failed(format!("{status}: {}", text.lines().next().unwrap_or_default())))
    }

    /// Waits until all name servers of the zone that answer have the entry.
    async fn spread(&self, resolvers: &[SocketAddr]) {
        let servers = name_servers(resolvers, &self.name).await;
        let end = Instant::now() + SPREAD;
        while Instant::now() < end {
            let mut is_everywhere = true;
            for server in &servers {
                let found = look_up(&[*server], &self.name, RecordType::TXT).await;
                is_everywhere &= found.is_none_or(|entries| entries.iter().any(|entry| self.is_in(entry)));
            }
            if is_everywhere {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    fn is_in(&self, entry: &RData) -> bool {
        matches!(entry, RData::TXT(text) if text.txt_data.concat() == self.value.as_bytes())
    }
}

/// Follows the references (CNAME) from a name: many users lead it to a zone that a program may change.
async fn referred(servers: &[SocketAddr], mut name: String) -> String {
    for _ in 0..REFERENCES {
        let found = look_up(servers, &name, RecordType::CNAME).await.unwrap_or_default();
        let next = found.iter().find_map(|entry| match entry {
            RData::CNAME(next) => Some(next.0.to_ascii().trim_end_matches('.').to_owned()),
            _ => None,
        });
        let Some(next) = next else { break };
        name = next;
    }
    name
}

/// Returns the addresses of the name servers of the zone that contains a name; none if they cannot be found.
async fn name_servers(resolvers: &[SocketAddr], name: &str) -> Vec<SocketAddr> {
    let mut zone = name.trim_end_matches('.');
    while let Some((_, parent)) = zone.split_once('.') {
        let found = look_up(resolvers, zone, RecordType::NS).await.unwrap_or_default();
        let mut addrs = Vec::new();
        for entry in &found {
            if let RData::NS(server) = entry {
                addrs.extend(lookup_host((server.0.to_ascii(), 53)).await.into_iter().flatten());
            }
        }
        if !addrs.is_empty() {
            return addrs;
        }
        zone = parent;
    }
    Vec::new()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use hickory_proto::rr::rdata::TXT;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, UdpSocket};

    use super::*;
    use crate::resolver::tests::answer_with;

    #[tokio::test]
    async fn a_program_gets_the_arguments_of_lego() {
        let dir = tempfile::tempdir().unwrap();
        let (program, output) = (dir.path().join("txt"), dir.path().join("out"));
        let script = format!(
            "#!/bin/sh\necho \"$@\" >> {}\n[ $3 != bad ] || {{ echo no zone; exit 3; }}\n",
            output.display()
        );
        std::fs::write(&program, script).unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o700)).unwrap();
        let hook = program.to_str().unwrap();
        let entry = Entry::set(hook, "a.localhost", "v1".into()).await.unwrap();
        entry.remove().await;
        let called = std::fs::read_to_string(&output).unwrap();
        assert_eq!(
            called,
            "present _acme-challenge.a.localhost. v1\ncleanup _acme-challenge.a.localhost. v1\n"
        );
        let refused = Entry::set(hook, "a.localhost", "bad".into()).await.err().unwrap().to_string();
        assert!(refused.ends_with("present: exit status: 3: no zone"), "{refused}");
        let missing = Entry::set("/no/txt", "a.localhost", "v".into()).await.err().unwrap().to_string();
        assert!(missing.contains("must be installed on every manager"), "{missing}");
    }

    #[tokio::test]
    async fn a_service_gets_the_requests_of_lego() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let hook = format!("http://ann:secret@{}/api", listener.local_addr().unwrap());
        let served = async |answer: &str| {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut request = String::new();
            while !request.ends_with('}') {
                let mut bytes = [0; 1024];
                let length = client.read(&mut bytes).await.unwrap();
                request.push_str(std::str::from_utf8(&bytes[..length]).unwrap());
            }
            client.write_all(answer.as_bytes()).await.unwrap();
            request
        };
        let ok = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
        let (entry, request) = tokio::join!(Entry::set(&hook, "a.localhost", "v1".into()), served(ok));
        assert!(entry.is_ok() && request.starts_with("POST /api/present HTTP/1.1\r\n"), "{request}");
        assert!(request.contains("authorization: Basic YW5uOnNlY3JldA=="), "{request}");
        assert!(request.ends_with(r#"{"fqdn":"_acme-challenge.a.localhost.","value":"v1"}"#), "{request}");
        let no = "HTTP/1.1 403 Forbidden\r\ncontent-length: 7\r\nconnection: close\r\n\r\nno zone";
        let (refused, _) = tokio::join!(Entry::set(&hook, "a.localhost", "v1".into()), served(no));
        let refused = refused.err().unwrap().to_string();
        assert!(refused.ends_with("403 Forbidden: no zone") && !refused.contains("secret"), "{refused}");
    }

    #[tokio::test]
    async fn name_servers_are_asked_until_they_have_the_entry() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let servers = [server.local_addr().unwrap()];
        let entry =
            Entry { hook: "/txt".into(), name: "_acme-challenge.a.example.".into(), value: "v1".into() };
        for (value, is_there) in [("v0", false), ("v1", true)] {
            let text = RData::TXT(TXT::try_new([value.as_bytes()].into_iter()).unwrap());
            let (found, ()) =
                tokio::join!(look_up(&servers, &entry.name, RecordType::TXT), answer_with(&server, text));
            assert_eq!(entry.is_in(&found.unwrap()[0]), is_there);
        }
    }
}
