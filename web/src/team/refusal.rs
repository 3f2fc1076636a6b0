//! The answer to a failed login.

use http::StatusCode;
use tonic::{Code, Status};

use crate::request::{Response, refuse, respond};

pub(super) struct Refusal {
    status: StatusCode,
    reason: String,
}

impl Refusal {
    /// Other errors than refusals may describe the cluster, so only the managers' log has them.
    pub(super) fn of(status: &Status) -> Refusal {
        match status.code() {
            Code::Unauthenticated | Code::FailedPrecondition => Refusal {
                status: StatusCode::FORBIDDEN,
                reason: format!("Cannot log in: {}.", status.message()),
            },
            _ => Refusal {
                status: StatusCode::SERVICE_UNAVAILABLE,
                reason: "The managers are not responding.".into(),
            },
        }
    }

    /// Returns it for the page, which shows it.
    pub(super) fn text(&self) -> Response {
        refuse(self.status, &self.reason)
    }

    /// Returns it for a browser that has left the page for single sign-on.
    pub(super) fn page(&self, host: &str) -> Response {
        let (host, reason) = (escaped(host), escaped(&self.reason));
        let piece = |(at, text): (usize, &str)| {
            if at % 2 == 1 { format!("<code>{text}</code>") } else { text.to_owned() }
        };
        let reason: String = reason.split('`').enumerate().map(piece).collect();
        let page = format!(
            r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Login failed · swarmd</title>
<link rel="icon" href="/assets/icon.svg">
<link rel="stylesheet" href="/assets/main.css">
<main class="login">
<p class="product"><img src="/assets/icon.svg" alt="">swarmd</p>
<h1>You are not logged in</h1>
<p class="refusal" role="alert">{reason}</p>
<p>If you should have access, send this message to an admin of the cluster.</p>
<p><a class="button primary" href="https://{host}/">Back to the login</a></p>
</main>
"#
        );
        respond(self.status, "text/html; charset=utf-8", page.into())
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn the_message_of_a_provider_stays_text() {
        let page = Refusal::of(&Status::unauthenticated("`<a>` & <img src=x>")).page("x\"><b");
        let page = page.into_body().collect().await.unwrap().to_bytes();
        let page = String::from_utf8_lossy(&page);
        assert!(page.contains("<code>&lt;a&gt;</code> &amp; &lt;img src=x&gt;."), "{page}");
        assert!(page.contains(r#"href="https://x&quot;&gt;&lt;b/""#), "{page}");
    }
}
