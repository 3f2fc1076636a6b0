//! Sends a mail by SMTP with `lettre`, using TLS from the start (`smtps`) or after STARTTLS (`smtp`).

mod transport;

use std::error::Error as _;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use lettre::Address;
use lettre::message::header::{ContentTransferEncoding, ContentType};
use lettre::message::{Mailbox, Message, SinglePart};
use lettre::transport::smtp::Error;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::AsyncSmtpConnection;
use lettre::transport::smtp::commands::{Auth, Data, Mail, Rcpt, Starttls};
use lettre::transport::smtp::extension::{ClientId, Extension};
use lettre::transport::smtp::response::{Response, Severity};
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use rustls_platform_verifier::ConfigVerifierExt;
use swarm_identity::digest::Digest;
use swarm_manager_core::control::mailto::Mailto;

use super::ending::Ending;
use super::message::Text;
use super::refusal::{Refusal, Setback};
use transport::Socket;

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
        let invalid = || {
            "invalid mail server address: expected smtp://USER:PASSWORD@HOST:587 or smtps://USER:PASSWORD@HOST:465".to_owned()
        };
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
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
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
    let from = server.sender(&mailto);
    let letter = letter(from, &mailto.to, text)?;
    let mut session = connect(&server, ClientConfig::with_platform_verifier).await?;
    if let Some((user, password)) = &server.login {
        let failed = |e: Refusal| e.of_session("log in to the mail server: ");
        log_in(&mut session, Credentials::new(user.clone(), password.clone())).await.map_err(failed)?;
    }
    completed(session.command(Mail::new(Some(address(from)), Vec::new())).await)?;
    let mut refusals = Vec::new();
    for to in &mailto.to {
        match completed(session.command(Rcpt::new(address(to), Vec::new())).await) {
            Ok(()) => {}
            // One address that does not exist must not keep the message from the others.
            Err(e) if e.setback == Setback::Refused && mailto.to.len() > 1 => {
                refusals.push(Refusal { why: format!("{to}: {}", e.why), ..e });
            }
            Err(e) => return Err(e),
        }
    }
    if refusals.len() < mailto.to.len() {
        expected(session.command(Data).await, Severity::PositiveIntermediate)?;
        ending.allowed().await?;
        completed(session.message(&letter).await)?;
        // The message is accepted; a server that has closed the connection already is fine.
        let _closed = session.quit().await;
    }
    refusals.pop().map_or(Ok(()), Err)
}

/// Connects to the server and greets it. The session is encrypted, unless it has no password and the server either offers no
/// TLS or is on this host.
async fn connect(
    server: &Server,
    tls: impl FnOnce() -> Result<ClientConfig, rustls::Error>,
) -> Result<AsyncSmtpConnection, Refusal> {
    let socket = Socket::connect(&server.host, server.port).await?;
    let host = nix::unistd::gethostname().unwrap_or_default();
    let name = ClientId::Domain(client_name(&host.to_string_lossy(), socket.own));
    let greet = async |transport| {
        let greeted = AsyncSmtpConnection::connect_with_transport(transport, &name).await;
        greeted.map_err(|e| refusal(&e).of_session(""))
    };
    if server.is_tls {
        return greet(socket.tls(tls(), b"").await?).await;
    }
    let mut plain = greet(socket.plain()?).await?;
    if plain.server_info().supports_feature(Extension::StartTls) {
        completed(plain.command(Starttls).await).map_err(|e| e.of_session(""))?;
        // Discards what else has arrived without encryption.
        drop(plain);
        // A new session waits for a greeting, which the server does not repeat.
        return match socket.tls(tls(), b"220 \r\n").await {
            // Local relays have self-signed certificates, and nobody can listen in on loopback.
            Err(_) if server.login.is_none() && socket.is_local() => {
                greet(socket.reconnect().await?.plain()?).await
            }
            transport => greet(transport?).await,
        };
    }
    match server.login {
        Some(_) => Err("the mail server does not support encryption: refusing to send the password"
            .to_owned()
            .into()),
        None => Ok(plain),
    }
}

/// Logs in by PLAIN (RFC 4616), or by LOGIN at servers that offer only that.
async fn log_in(session: &mut AsyncSmtpConnection, login: Credentials) -> Result<(), Refusal> {
    let mechanisms = [Mechanism::Plain, Mechanism::Login];
    if session.server_info().get_auth_mechanism(&mechanisms).is_some() {
        return completed(session.auth(&mechanisms, &login).await);
    }
    let plain = Auth::new(Mechanism::Plain, login, None).map_err(|e| refusal(&e))?;
    completed(session.command(plain).await)
}

fn completed(answer: Result<Response, Error>) -> Result<(), Refusal> {
    expected(answer, Severity::PositiveCompletion)
}

fn expected(answer: Result<Response, Error>, severity: Severity) -> Result<(), Refusal> {
    match answer.map_err(|e| refusal(&e))? {
        answer if answer.code().severity == severity => Ok(()),
        other => {
            Err(Refusal::of_mail(&format!("{} {}", other.code(), other.first_line().unwrap_or_default())))
        }
    }
}

fn refusal(error: &Error) -> Refusal {
    let cause = error.source().map_or_else(|| error.to_string(), ToString::to_string);
    match error.status() {
        Some(code) => Refusal::of_mail(&format!("{code} {cause}")),
        None => format!("communicate with the mail server: {cause}").into(),
    }
}

/// Converts an address of [`Mailto`] or [`Server::sender`], which have checked that it cannot end a command.
fn address(text: &str) -> Address {
    let (user, host) = text.rsplit_once('@').unwrap_or_default();
    Address::new_dangerous(user, host)
}

/// Returns the mail, with its header.
fn letter(from: &str, to: &[&str], text: &Text) -> Result<Vec<u8>, String> {
    // Large providers refuse mails without an id. The same message has the same one, should it be sent twice.
    let id = Digest::of(format!("{} {} {}", text.title(), text.since(), to.join(">,\r\n <")).as_bytes());
    let id = format!("<{}@{}>", hex::encode(&id.0[..16]), address(from).domain());
    let header = Message::builder()
        .date(SystemTime::UNIX_EPOCH + Duration::from_millis(text.sent().0))
        .message_id(Some(id))
        .from(Mailbox::new(Some("swarmd".into()), address(from)))
        .subject(text.title().chars().take(120).collect::<String>());
    let header = to.iter().fold(header, |header, to| header.to(address(to).into()));
    let body = SinglePart::builder().header(ContentType::TEXT_PLAIN).header(ContentTransferEncoding::Base64);
    let message = header.singlepart(body.body(format!("{}\r\n\r\n{}\r\n", text.title(), text.body())));
    message.map(|message| message.formatted()).map_err(|e| format!("write a mail from {from}: {e}"))
}

#[cfg(test)]
mod tests;
