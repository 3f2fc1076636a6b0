//! [`Refusal`]: why a receiver has not taken a message, and what follows from that.

/// Consequence for a message that was not taken, and for others to the same receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setback {
    /// The receiver does not answer, or takes no message at all now: all are sent again later.
    Away,
    /// The receiver has not taken this message, and may take it later.
    Later,
    /// The receiver has refused this message for good.
    Refused,
}

/// Reason why a receiver has not taken a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) why: String,
    pub(super) setback: Setback,
}

impl From<String> for Refusal {
    fn from(why: String) -> Self {
        Refusal { why, setback: Setback::Away }
    }
}

impl Refusal {
    /// Returns the meaning of a status of HTTP. An error of the client will not pass (RFC 9110, section 15.5), except those that are
    /// about time and number.
    pub(super) fn of_http(status: reqwest::StatusCode) -> Refusal {
        let setback = match status.as_u16() {
            // Too many requests: others would be refused too.
            429 => Setback::Away,
            408 | 425 => Setback::Later,
            400..=499 => Setback::Refused,
            _ => Setback::Later,
        };
        Refusal { why: format!("the receiver responded with {status}"), setback }
    }

    /// Returns the meaning of an answer of a mail server about a message (RFC 5321, section 4.2.1).
    pub(super) fn of_mail(answer: &str) -> Refusal {
        let setback = match answer.bytes().next() {
            Some(b'5') => Setback::Refused,
            Some(b'4') => Setback::Later,
            _ => Setback::Away,
        };
        Refusal { why: format!("the mail server responded: {}", answer.trim()), setback }
    }

    /// Returns the refusal of a server before it has seen a message: after a wrong password, for example, the messages wait until
    /// it is corrected.
    pub(super) fn of_session(self, doing: &str) -> Refusal {
        Refusal { why: format!("{doing}{}", self.why), setback: Setback::Away }
    }
}

#[cfg(test)]
mod tests {
    use reqwest::StatusCode;

    use super::*;

    #[test]
    fn errors_of_the_client_are_final() {
        let of = |code| Refusal::of_http(StatusCode::from_u16(code).unwrap()).setback;
        assert_eq!([400, 404, 413, 422].map(of), [Setback::Refused; 4]);
        assert_eq!([408, 425, 500, 503, 302].map(of), [Setback::Later; 5]);
        assert_eq!(of(429), Setback::Away);
        let of = |answer: &str| Refusal::of_mail(answer).setback;
        let answers = ["554 5.7.1 spam\r\n", "450 4.2.0 greylisted\r\n", ""];
        assert_eq!(answers.map(of), [Setback::Refused, Setback::Later, Setback::Away]);
        let login = Refusal::of_mail("535 wrong password").of_session("log in: ");
        assert_eq!(login.setback, Setback::Away);
        assert_eq!(login.why, "log in: the mail server responded: 535 wrong password");
    }
}
