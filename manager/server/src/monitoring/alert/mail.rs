//! Sends a mail by SMTP (RFC 5321), with TLS from the start (`smtps`) or after STARTTLS (`smtp`).

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use rustls_pki_types::ServerName;
use rustls_platform_verifier::ConfigVerifierExt;
use swarm_identity::digest::Digest;
use swarm_manager_core::control::mailto::Mailto;
use swarm_types::time::Timestamp;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::ending::Ending;
use super::message::Text;
use super::refusal::{Refusal, Setback};

/// Months in dates of mails.
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// Longest answer in bytes.
const LONGEST: u64 = 16 << 10;

/// Last labels of host names that a mail server cannot look up.
const PRIVATE: [&str; 7] = ["localhost", "localdomain", "local", "internal", "lan", "home", "arpa"];

/// A mail server, as in `smtps://USER:PASSWORD@HOST:PORT`.
#[derive(Debug, PartialEq, Eq)]
struct Server {
    is_tls: bool,
    login: Option<(String, String)>,
    host: String,
    port: u16,
}

impl Server {
    fn read(url: &str) -> Result<Server, String> {
        let invalid = || "invalid mail server address: expected smtps://USER:PASSWORD@HOST:PORT".to_owned();
        let (scheme, rest) = url.split_once("://").ok_or_else(invalid)?;
        let is_tls = scheme == "smtps";
        let rest = rest.trim_end_matches('/');
        let (login, place) = match rest.rsplit_once('@') {
            Some((login, place)) => (Some(login.split_once(':').ok_or_else(invalid)?), place),
            None => (None, rest),
        };
        // The colons of an address of IPv6 are in brackets.
        let (host, port) = match place.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| invalid())?),
            None => (place, if is_tls { 465 } else { 587 }),
        };
        if host.is_empty() || (host.contains(':') && !host.starts_with('[')) {
            return Err(invalid());
        }
        let login = login.map(|(user, password)| (decoded(user), decoded(password)));
        Ok(Server { is_tls, login, host: host.to_owned(), port })
    }

    /// Returns the address that sends mails. Unless the user has chosen one, that of the login, because many servers accept no
    /// other one.
    fn sender<'a>(&'a self, mailto: &Mailto<'a>) -> &'a str {
        let user = self.login.as_ref().map(|(user, _)| user.as_str());
        let user = user.filter(|user| user.contains('@') && !user.contains(['<', '>', ' ', '\r', '\n']));
        mailto.from.or(user).or(mailto.to.first().copied()).unwrap_or_default()
    }
}

/// Replaces `%40` by `@`, as in other addresses.
fn decoded(text: &str) -> String {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('%') {
        bytes.extend_from_slice(before.as_bytes());
        let code = after.get(..2).and_then(|code| u8::from_str_radix(code, 16).ok());
        match code {
            Some(code) => {
                bytes.push(code);
                rest = &after[2..];
            }
            None => {
                bytes.push(b'%');
                rest = after;
            }
        }
    }
    bytes.extend_from_slice(rest.as_bytes());
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the name of this machine for `EHLO`: its host name if that is a whole one of public DNS, else the address of the
/// connection (RFC 5321, sections 4.1.1.1 and 4.1.3).
fn client_name(host: &str, addr: IpAddr) -> String {
    let is_label =
        |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    let is_public = host.rsplit_once('.').is_some_and(|(_, last)| {
        last.bytes().all(|b| b.is_ascii_alphabetic())
            && !PRIVATE.contains(&last.to_ascii_lowercase().as_str())
    });
    match addr.to_canonical() {
        _ if is_public && host.split('.').all(is_label) => host.to_owned(),
        IpAddr::V4(addr) => format!("[{addr}]"),
        IpAddr::V6(addr) => format!("[IPv6:{addr}]"),
    }
}

/// Sends a message. `to`: the text after `mailto:`.
pub(super) async fn send(smtp: &str, to: &str, text: &Text, ending: Ending) -> Result<(), Refusal> {
    let (server, mailto) = (Server::read(smtp)?, Mailto::parse(to)?);
    let mail = (&mailto, text, ending);
    let place = format!("{}:{}", server.host, server.port);
    let stream =
        TcpStream::connect(&place).await.map_err(|e| format!("connect to mail server {place}: {e}"))?;
    let own = stream.local_addr().map_err(|e| format!("connect to mail server {place}: {e}"))?;
    let name = client_name(&nix::unistd::gethostname().unwrap_or_default().to_string_lossy(), own.ip());
    if server.is_tls {
        let stream = tls(&server, stream).await?;
        return Session::new(stream).run(&server, &name, mail, false).await;
    }
    let mut plain = Session::new(stream);
    plain.begin().await?;
    let abilities = plain.greet(&name).await?;
    if abilities.to_ascii_uppercase().contains("STARTTLS") {
        plain.call("STARTTLS", "220").await.map_err(|e| e.of_session(""))?;
        let stream = tls(&server, plain.stream.into_inner()).await?;
        return Session::new(stream).run(&server, &name, mail, true).await;
    }
    if server.login.is_some() {
        return Err("the mail server does not support encryption: refusing to send the password"
            .to_owned()
            .into());
    }
    plain.mail(server.sender(&mailto), mail).await
}

async fn tls(
    server: &Server,
    stream: TcpStream,
) -> Result<tokio_rustls::client::TlsStream<TcpStream>, String> {
    let config = rustls::ClientConfig::with_platform_verifier().map_err(|e| format!("set up TLS: {e}"))?;
    let name = ServerName::try_from(server.host.trim_matches(['[', ']']).to_owned())
        .map_err(|e| format!("name of the mail server: {e}"))?;
    let connected = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    connected.map_err(|e| format!("TLS with the mail server: {e}"))
}

/// Addresses, text and end of a mail.
type Mail<'a> = (&'a Mailto<'a>, &'a Text, Ending);

struct Session<S> {
    stream: BufReader<S>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Session<S> {
    fn new(stream: S) -> Self {
        Session { stream: BufReader::new(stream) }
    }

    /// Logs in and sends the message. `is_greeted`: the server has sent its greeting before TLS began.
    async fn run(
        mut self,
        server: &Server,
        name: &str,
        mail: Mail<'_>,
        is_greeted: bool,
    ) -> Result<(), Refusal> {
        if !is_greeted {
            self.begin().await?;
        }
        let abilities = self.greet(name).await?;
        if let Some((user, password)) = &server.login {
            let failed = |e: Refusal| e.of_session("log in to the mail server: ");
            self.log_in(&abilities, user, password).await.map_err(failed)?;
        }
        self.mail(server.sender(mail.0), mail).await
    }

    /// Reads the greeting of the server.
    async fn begin(&mut self) -> Result<String, Refusal> {
        self.answer("220").await.map_err(|e| e.of_session(""))
    }

    /// Returns what the server is able to do.
    async fn greet(&mut self, name: &str) -> Result<String, Refusal> {
        self.call(&format!("EHLO {name}"), "250").await.map_err(|e| e.of_session(""))
    }

    /// Logs in by PLAIN (RFC 4616), or by LOGIN at servers that offer only that.
    async fn log_in(&mut self, abilities: &str, user: &str, password: &str) -> Result<String, Refusal> {
        let abilities = abilities.to_ascii_uppercase();
        let offered =
            abilities.lines().find_map(|line| line.get(4..)?.strip_prefix("AUTH")).unwrap_or_default();
        let offers = |name| offered.split([' ', '=']).any(|word| word == name);
        if offers("LOGIN") && !offers("PLAIN") {
            self.call("AUTH LOGIN", "334").await?;
            self.call(&BASE64.encode(user), "334").await?;
            return self.call(&BASE64.encode(password), "235").await;
        }
        let login = BASE64.encode(format!("\0{user}\0{password}"));
        self.call(&format!("AUTH PLAIN {login}"), "235").await
    }

    async fn mail(&mut self, from: &str, (mailto, text, ending): Mail<'_>) -> Result<(), Refusal> {
        self.call(&format!("MAIL FROM:<{from}>"), "250").await?;
        let mut refusals = Vec::new();
        for to in &mailto.to {
            // 251 accepts a recipient too.
            match self.call(&format!("RCPT TO:<{to}>"), "25").await {
                Ok(_) => {}
                // One address that does not exist must not keep the message from the others.
                Err(e) if e.setback == Setback::Refused && mailto.to.len() > 1 => {
                    refusals.push(Refusal { why: format!("{to}: {}", e.why), ..e });
                }
                Err(e) => return Err(e),
            }
        }
        if refusals.len() == mailto.to.len() {
            return refusals.pop().map_or(Ok(()), Err);
        }
        self.call("DATA", "354").await?;
        self.write(&letter(from, &mailto.to, text)).await?;
        ending.allowed().await?;
        self.call("\r\n.", "250").await?;
        // The message is accepted; a server that has closed the connection already is fine.
        let _closed = self.call("QUIT", "221").await;
        refusals.pop().map_or(Ok(()), Err)
    }

    async fn call(&mut self, line: &str, expected: &str) -> Result<String, Refusal> {
        self.write(&format!("{line}\r\n")).await?;
        self.answer(expected).await
    }

    async fn write(&mut self, text: &str) -> Result<(), String> {
        let write = async {
            self.stream.write_all(text.as_bytes()).await?;
            self.stream.flush().await
        };
        write.await.map_err(|e| format!("write to the mail server: {e}"))
    }

    /// Reads an answer, which may have several lines: all but the last one have `-` after the code.
    async fn answer(&mut self, expected: &str) -> Result<String, Refusal> {
        let mut all = Vec::new();
        let mut stream = (&mut self.stream).take(LONGEST);
        loop {
            let begin = all.len();
            let read = stream.read_until(b'\n', &mut all).await;
            let read = read.map_err(|e| format!("read from the mail server: {e}"))?;
            if read == 0 || all.get(begin + 3) != Some(&b'-') {
                break;
            }
        }
        // The words after the code may be in any encoding.
        let all = String::from_utf8_lossy(&all).into_owned();
        match all.starts_with(expected) {
            true => Ok(all),
            false => Err(Refusal::of_mail(&all)),
        }
    }
}

/// Returns the mail. Subject and text are encoded in base64, so that no text can be taken for a header or for the end.
fn letter(from: &str, to: &[&str], text: &Text) -> String {
    let to = to.join(">,\r\n <");
    let subject: String = text.title().chars().take(120).collect();
    // An encoded word has at most 75 characters (RFC 2047): 42 bytes of text.
    let mut words: Vec<String> = vec![String::new()];
    for character in subject.chars() {
        if words.last().is_some_and(|word| word.len() + character.len_utf8() > 42) {
            words.push(String::new());
        }
        if let Some(word) = words.last_mut() {
            word.push(character);
        }
    }
    let subject: Vec<String> =
        words.iter().map(|word| format!("=?utf-8?B?{}?=", BASE64.encode(word))).collect();
    let body = BASE64.encode(format!("{}\r\n\r\n{}\r\n", text.title(), text.body()));
    let body: Vec<&str> =
        body.as_bytes().chunks(76).filter_map(|line| std::str::from_utf8(line).ok()).collect();
    // Large providers refuse mails without an id. The same message has the same one, should it be sent twice.
    let id = hex::encode(&Digest::of(format!("{} {} {to}", text.title(), text.since()).as_bytes()).0[..16]);
    let host = from.rsplit('@').next().unwrap_or_default();
    format!(
        "Date: {}\r\nMessage-ID: <{id}@{host}>\r\nFrom: swarmd <{from}>\r\nTo: <{to}>\r\nSubject: {}\r\nMIME-Version: 1.0\r\n\
         Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n\r\n{}",
        date(text.sent()),
        subject.join("\r\n "),
        body.join("\r\n")
    )
}

/// Returns a time as in the head of a mail (RFC 5322, section 3.3), without the day of the week, which is optional.
fn date(at: Timestamp) -> String {
    let text = at.to_string();
    let part = |range: std::ops::Range<usize>| text.get(range).unwrap_or_default();
    let month = part(5..7).parse::<usize>().ok().and_then(|month| MONTHS.get(month.checked_sub(1)?));
    format!("{} {} {} {} +0000", part(8..10), month.unwrap_or(&MONTHS[0]), part(0..4), part(11..19))
}

#[cfg(test)]
mod tests;
