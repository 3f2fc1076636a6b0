//! Mails to small servers on loopback.

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};

use super::*;

#[test]
fn a_mail_has_the_head_that_providers_require() {
    let server = |url| Server::read(url).unwrap();
    let (ops, chosen) = (Mailto::parse("ops@a.b").unwrap(), Mailto::parse("ops@a.b?from=me@c.d").unwrap());
    assert_eq!(server("smtps://bot%40b.c:p@mail.b.c").sender(&chosen), "me@c.d");
    assert_eq!(server("smtps://bot%40b.c:p@mail.b.c").sender(&ops), "bot@b.c");
    assert_eq!(server("smtps://bot:p@mail.b.c").sender(&ops), "ops@a.b");
    assert_eq!(server("smtp://mail.b.c").sender(&ops), "ops@a.b");
    let mail = String::from_utf8(letter("bot@b.c", &["ops@a.b"], &Text::default()).unwrap()).unwrap();
    assert!(mail.starts_with("Date: Thu, 01 Jan 1970 00:00:00 +0000\r\nMessage-ID: <"), "{mail}");
    for line in ["@b.c>\r\nFrom: swarmd <bot@b.c>\r\n", "\r\nTo: ops@a.b\r\n", "\r\nMIME-Version: 1.0\r\n"] {
        assert!(mail.contains(line), "{line} in {mail}");
    }
}

#[tokio::test]
async fn a_server_without_plain_gets_the_login_in_parts() {
    for (abilities, sent) in [
        ("250-mail\r\n250 AUTH LOGIN XOAUTH2\r\n", "AUTH LOGIN\r\ndQ==\r\ncA==\r\n"),
        ("250-AUTH=LOGIN PLAIN\r\n250 auth login plain\r\n", "AUTH PLAIN AHUAcA==\r\n"),
        ("250 mail\r\n", "AUTH PLAIN AHUAcA==\r\n"),
    ] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Server::read(&format!("smtp://{}", listener.local_addr().unwrap())).unwrap();
        let answers = async {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            stream.write_all(b"220 mail\r\n").await.unwrap();
            stream.read_line(&mut String::new()).await.unwrap();
            stream.write_all(abilities.as_bytes()).await.unwrap();
            let mut received = String::new();
            // `Username:` and `Password:`.
            for challenge in ["334 VXNlcm5hbWU6\r\n", "334 UGFzc3dvcmQ6\r\n", "535 too many\r\n"] {
                stream.read_line(&mut received).await.unwrap();
                if received == sent {
                    stream.write_all(b"235 ok\r\n").await.unwrap();
                    break;
                }
                stream.write_all(challenge.as_bytes()).await.unwrap();
            }
            received
        };
        let login = Credentials::new("u".into(), "p".into());
        let client =
            async { log_in(&mut connect(&server, ClientConfig::with_platform_verifier).await?, login).await };
        let (done, received) = tokio::join!(client, answers);
        assert_eq!((done, received.as_str()), (Ok(()), sent), "{abilities}");
    }
}

/// Sends each answer, and returns the line that follows each.
async fn converse(stream: impl AsyncRead + AsyncWrite + Unpin, answers: &[&[u8]]) -> String {
    let (mut stream, mut received) = (BufReader::new(stream), String::new());
    for answer in answers {
        stream.write_all(answer).await.unwrap();
        stream.flush().await.unwrap();
        // The client may have closed the connection.
        let _closed = stream.read_line(&mut received).await;
    }
    received
}

#[tokio::test]
async fn the_password_is_sent_only_to_a_verified_server() {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let other = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = rustls_pki_types::PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(swarm_sys::tls::provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = config.with_single_cert(vec![own.cert.der().clone()], key.into()).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(std::sync::Arc::new(config));
    for (scheme, trusted, error) in [
        ("smtps", &own, ""),
        ("smtp", &own, ""),
        ("smtps", &other, "TLS with the mail server: "),
        ("smtp", &other, "TLS with the mail server: "),
    ] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Server::read(&format!("{scheme}://u:p@{}", listener.local_addr().unwrap())).unwrap();
        let answers = async {
            let mut stream = listener.accept().await.unwrap().0;
            let mut answers: Vec<&[u8]> =
                vec![b"220 gr\xfc\xdf dich\r\n", b"250-mail\r\n250 AUTH PLAIN\r\n", b"235 ok\r\n"];
            if scheme == "smtp" {
                let plain =
                    converse(&mut stream, &[answers.remove(0), b"250-mail\r\n250 STARTTLS\r\n"]).await;
                assert!(plain.ends_with("\r\nSTARTTLS\r\n"), "{plain}");
                // The second line is not from the server, and must not count as an answer in the encrypted session.
                stream.write_all(b"220 ready\r\n554 injected\r\n").await.unwrap();
                answers.insert(0, b"");
            }
            Some(converse(acceptor.accept(stream).await.ok()?, &answers).await)
        };
        let mut roots = rustls::RootCertStore::empty();
        roots.add(trusted.cert.der().clone()).unwrap();
        let tls = || {
            Ok(ClientConfig::builder_with_provider(swarm_sys::tls::provider().into())
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots)
                .with_no_client_auth())
        };
        let login = Credentials::new("u".into(), "p".into());
        let client = async { log_in(&mut connect(&server, tls).await?, login).await };
        match tokio::join!(client, answers) {
            (Ok(()), Some(received)) if error.is_empty() => {
                assert!(
                    received.starts_with("EHLO ") && received.ends_with("\nAUTH PLAIN AHUAcA==\r\n"),
                    "{received}"
                );
            }
            (Err(refusal), None) if !error.is_empty() => {
                assert!(refusal.why.starts_with(error), "{refusal:?}")
            }
            other => panic!("{scheme}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn a_local_relay_needs_no_trusted_certificate() {
    let own = rcgen::generate_simple_self_signed(["m1".to_owned()]).unwrap();
    let key = rustls_pki_types::PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(swarm_sys::tls::provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = config.with_single_cert(vec![own.cert.der().clone()], key.into()).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = Server::read(&format!("smtp://{}", listener.local_addr().unwrap())).unwrap();
    let relay = async {
        let greeting: [&[u8]; 2] = [b"220 m1\r\n", b"250-m1\r\n250 STARTTLS\r\n"];
        let mut first = listener.accept().await.unwrap().0;
        converse(&mut first, &greeting).await;
        first.write_all(b"220 ready\r\n").await.unwrap();
        tokio_rustls::TlsAcceptor::from(std::sync::Arc::new(config)).accept(first).await.unwrap_err();
        converse(listener.accept().await.unwrap().0, &greeting).await
    };
    let client = async { drop(connect(&server, ClientConfig::with_platform_verifier).await.unwrap()) };
    let ((), second) = tokio::join!(client, relay);
    assert!(second.starts_with("EHLO ") && !second.contains("STARTTLS"), "{second}");
}

#[tokio::test]
async fn tls_to_a_starttls_port_names_the_other_scheme() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, text) = (format!("smtps://{}", listener.local_addr().unwrap()), Text::default());
    let server = async {
        let mut stream = listener.accept().await.unwrap().0;
        stream.write_all(b"220 mail\r\n").await.unwrap();
        stream
    };
    let (sent, _open) = tokio::join!(send(&url, "ops@b.c", &text, Ending::new().0), server);
    assert!(sent.unwrap_err().why.ends_with("use smtp://"));
}

#[tokio::test]
async fn the_password_is_not_sent_without_encryption() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("smtp://u:p@{}", listener.local_addr().unwrap());
    let server = async {
        converse(listener.accept().await.unwrap().0, &[b"220 mail\r\n", b"250-mail\r\n250 AUTH PLAIN\r\n"])
            .await
    };
    let text = Text::default();
    let (sent, received) = tokio::join!(send(&url, "ops@b.c", &text, Ending::new().0), server);
    assert!(sent.unwrap_err().why.ends_with("refusing to send the password"));
    assert_eq!(received.lines().count(), 1, "{received}");
}

#[test]
fn addresses_of_servers() {
    let server = |is_tls, login: Option<(&str, &str)>, port| {
        let login = login.map(|(user, password)| (user.to_owned(), password.to_owned()));
        Ok(Server { is_tls, login, host: "mail.b.c".into(), port })
    };
    assert_eq!(Server::read("smtps://mail.b.c"), server(true, None, 465));
    assert_eq!(Server::read("smtp://a%40b:p%3aw@mail.b.c/"), server(false, Some(("a@b", "p:w")), 587));
    assert_eq!(Server::read("smtps://u:p@mail.b.c:25"), server(true, Some(("u", "p")), 25));
    assert!(Server::read("smtps://mail.b.c:x").is_err());
    for (url, host, port) in [("smtps://[::1]", "[::1]", 465), ("smtp://u:p@[fd00::2]:25/", "[fd00::2]", 25)]
    {
        let server = Server::read(url).unwrap();
        assert_eq!((&*server.host, server.port), (host, port));
    }
    assert!(Server::read("smtps://::1").is_err(), "the port would be unclear");
    assert_eq!(Server::read("smtps://u:50%@mail.b.c"), server(true, Some(("u", "50%")), 465));
}

/// Sends a mail to a server without encryption, which has a Latin-1 letter in its greeting, and refuses names without a dot or
/// brackets, as Postfix' `reject_non_fqdn_helo_hostname` does. Returns the result, and what the server has received.
async fn send_to_strict_server(to: &str) -> (Result<(), Refusal>, String) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("smtp://{}", listener.local_addr().unwrap());
    let server = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = BufReader::new(stream);
        stream.write_all(b"220 gr\xfc\xdf dich\r\n").await.unwrap();
        let mut received = String::new();
        let mut line = String::new();
        let mut is_data = false;
        while stream.read_line(&mut line).await.unwrap() > 0 {
            received.push_str(&line);
            let answer = match line.trim_end() {
                "." => "250 taken",
                _ if is_data => "",
                line if line.starts_with("EHLO") && !line.contains(['.', '[']) => {
                    "504 need fully-qualified hostname"
                }
                line if line.starts_with("EHLO") => "250-mail\r\n250 8BITMIME",
                line if line.starts_with("RCPT TO:<gone") => "550 no such user",
                "DATA" => "354 go on",
                "QUIT" => "221 bye",
                _ => "250 ok",
            };
            is_data = (is_data || line.starts_with("DATA")) && line.trim_end() != ".";
            if !answer.is_empty() {
                stream.write_all(format!("{answer}\r\n").as_bytes()).await.unwrap();
            }
            line.clear();
        }
        received
    };
    let text = Text::default();
    let (ending, reached, allow) = Ending::new();
    let allowing = async {
        if reached.await.is_ok() {
            allow.send(()).unwrap();
        }
    };
    let (sent, received, ()) = tokio::join!(send(&url, to, &text, ending), server, allowing);
    (sent, received)
}

#[tokio::test]
async fn a_mail_arrives() {
    let (sent, received) = send_to_strict_server("ops@b.c,dev@b.c?from=bot@d.e").await;
    sent.unwrap();
    assert!(
        received.contains("MAIL FROM:<bot@d.e>\r\nRCPT TO:<ops@b.c>\r\nRCPT TO:<dev@b.c>\r\n"),
        "{received}"
    );
    assert!(received.contains("\r\nTo: ops@b.c, dev@b.c\r\n"), "{received}");
    let unused = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let refused = send(&format!("smtp://u:p@{unused}"), "ops@b.c", &Text::default(), Ending::new().0).await;
    assert!(refused.unwrap_err().why.starts_with("connect to mail server 127.0.0.1:"));
}

#[tokio::test]
async fn a_refused_recipient_is_named_and_holds_up_no_other() {
    let (sent, received) = send_to_strict_server("gone@b.c,ops@b.c").await;
    assert_eq!(sent.unwrap_err().why, "gone@b.c: the mail server responded: 550 no such user");
    assert!(received.contains("\r\n.\r\n"), "{received}");
    let (sent, received) = send_to_strict_server("gone@b.c,gone@d.e").await;
    assert_eq!((sent.unwrap_err().setback, received.contains("DATA")), (Setback::Refused, false));
}

#[test]
fn the_greeting_has_a_whole_name_or_an_address() {
    let name = |host: &str, addr: &str| client_name(host, addr.parse().unwrap());
    assert_eq!(name("m1.example.com", "192.0.2.7"), "m1.example.com");
    for host in ["m1", "", "localhost.localdomain", "ip-10-0-0-1.ec2.internal", "m_1.example.com", "10.0.0.1"]
    {
        assert_eq!(name(host, "192.0.2.7"), "[192.0.2.7]", "{host}");
    }
    assert_eq!(name("m1", "2001:db8::7"), "[IPv6:2001:db8::7]");
}

#[tokio::test]
async fn an_answer_without_an_end_is_refused() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("smtp://{}", listener.local_addr().unwrap());
    let server = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        // Ends when the client disconnects.
        while stream.write_all(&[b'2'; 4096]).await.is_ok() {}
    };
    let text = Text::default();
    let (sent, ()) = tokio::join!(send(&url, "ops@b.c", &text, Ending::new().0), server);
    assert_eq!(sent.unwrap_err().why, "communicate with the mail server: SMTP response too large");
}
