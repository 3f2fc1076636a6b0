//! Mails to small servers on loopback.

use super::*;

#[test]
fn a_mail_has_the_head_that_providers_require() {
    let server = |url| Server::read(url).unwrap();
    let (ops, chosen) = (Mailto::parse("ops@a.b").unwrap(), Mailto::parse("ops@a.b?from=me@c.d").unwrap());
    assert_eq!(server("smtps://bot%40b.c:p@mail.b.c").sender(&chosen), "me@c.d");
    assert_eq!(server("smtps://bot%40b.c:p@mail.b.c").sender(&ops), "bot@b.c");
    assert_eq!(server("smtps://bot:p@mail.b.c").sender(&ops), "ops@a.b");
    assert_eq!(server("smtp://mail.b.c").sender(&ops), "ops@a.b");
    let mail = letter("bot@b.c", &["ops@a.b"], &Text::default());
    assert!(mail.starts_with("Date: 01 Jan 1970 00:00:00 +0000\r\nMessage-ID: <"), "{mail}");
    assert!(mail.contains("@b.c>\r\nFrom: swarmd <bot@b.c>\r\nTo: <ops@a.b>\r\n"), "{mail}");
    assert_eq!(date(Timestamp(1_798_078_873_333)), "24 Dec 2026 02:21:13 +0000");
}

#[tokio::test]
async fn a_server_without_plain_gets_the_login_in_parts() {
    for (abilities, sent) in [
        ("250-mail\r\n250 AUTH LOGIN XOAUTH2\r\n", "AUTH LOGIN\r\ndQ==\r\ncA==\r\n"),
        ("250-AUTH=LOGIN PLAIN\r\n250 auth login plain\r\n", "AUTH PLAIN AHUAcA==\r\n"),
        ("250 mail\r\n", "AUTH PLAIN AHUAcA==\r\n"),
    ] {
        let (client, server) = tokio::io::duplex(1000);
        let mut server = BufReader::new(server);
        let answers = async {
            let mut received = String::new();
            while !received.ends_with(sent) {
                server.read_line(&mut received).await.unwrap();
                let answer: &[u8] = if received.ends_with(sent) { b"235 ok\r\n" } else { b"334 more\r\n" };
                server.write_all(answer).await.unwrap();
            }
            received
        };
        let mut session = Session::new(client);
        let (done, received) = tokio::join!(session.log_in(abilities, "u", "p"), answers);
        assert_eq!((done.is_ok(), received.as_str()), (true, sent), "{abilities}");
    }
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
    assert_eq!(decoded("50%"), "50%");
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
    assert!(received.contains("To: <ops@b.c>,\r\n <dev@b.c>\r\nSubject: =?utf-8?B?"), "{received}");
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
    assert!(sent.unwrap_err().why.starts_with("the mail server responded: 222"));
}
