//! Addresses of mails: `mailto:ops@example.com,dev@example.com?from=alerts@example.com` (RFC 6068).
//!
//! Reads:   the address of a receiver of alerts.
//! Writes:  nothing.
//! Never:   returns an address that could end a command of SMTP.
//! Start:   [`Mailto::parse`].

/// Recipients and sender of mails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mailto<'a> {
    /// Recipients, at least one.
    pub to: Vec<&'a str>,
    /// Sender, if the user has chosen one.
    pub from: Option<&'a str>,
}

impl<'a> Mailto<'a> {
    /// Parses the text after `mailto:`.
    ///
    /// # Errors
    /// Returns the right form.
    pub fn parse(text: &'a str) -> Result<Self, String> {
        let (list, from) = text.split_once("?from=").map_or((text, None), |(list, from)| (list, Some(from)));
        let to: Vec<&str> = list.split(',').collect();
        match to.iter().copied().chain(from).all(is_address) {
            true => Ok(Mailto { to, from }),
            false => {
                Err("invalid mail address: use mailto:ops@example.com, separate multiple recipients with \
                 commas, and append ?from=alerts@example.com to set the sender"
                    .into())
            }
        }
    }
}

fn is_address(text: &str) -> bool {
    let is_wrong = |letter: char| letter.is_control() || " <>,;?@".contains(letter);
    let Some((user, host)) = text.split_once('@') else { return false };
    [user, host].iter().all(|part| !part.is_empty() && !part.contains(is_wrong)) && !host.contains(['&', '='])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recipients_and_sender() {
        assert_eq!(Mailto::parse("a+b@x"), Ok(Mailto { to: vec!["a+b@x"], from: None }));
        assert_eq!(
            Mailto::parse("a@x,b@x?from=c@y"),
            Ok(Mailto { to: vec!["a@x", "b@x"], from: Some("c@y") })
        );
        for wrong in
            ["", "a", "a@x,", "a@x;b@x", "<a@x>", "a@x?subject=s", "a@x?from=c", "a@x?from=c@y&subject=s"]
        {
            assert!(Mailto::parse(wrong).is_err(), "{wrong}");
        }
    }
}
