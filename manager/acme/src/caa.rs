//! CAA entries in DNS, which name the authorities that may certify a name (RFC 8659).

use hickory_proto::rr::rdata::CAA;
use hickory_proto::rr::{RData, RecordType};

use crate::resolver::{look_up, resolvers};

/// Returns what is wrong if the entries for a name do not allow the authority with these names to certify it. Without an
/// answer, nothing is wrong.
pub async fn objection(name: &str, authority: &[String]) -> Option<String> {
    if authority.is_empty() {
        return None;
    }
    let servers = resolvers().await;
    // The entries next to the name count, also those of the domains above it.
    let mut place = name.trim_start_matches("*.");
    loop {
        let entries = entries(look_up(&servers, place, RecordType::CAA).await?);
        if !entries.is_empty() {
            return refusal(place, &entries, authority, name.starts_with('*'));
        }
        place = place.split_once('.')?.1;
    }
}

fn entries(found: Vec<RData>) -> Vec<CAA> {
    let caa = found.into_iter().filter_map(|data| match data {
        RData::CAA(entry) => Some(entry),
        _ => None,
    });
    caa.collect()
}

/// Returns the reason why the entries at `place` exclude the authority.
fn refusal(place: &str, entries: &[CAA], authority: &[String], is_wildcard: bool) -> Option<String> {
    let of = |tag: &str| -> Vec<String> {
        let values = entries.iter().filter(|entry| entry.tag.eq_ignore_ascii_case(tag));
        let name = |value: &[u8]| {
            let text = String::from_utf8_lossy(value).into_owned();
            text.split(';').next().unwrap_or_default().trim().to_lowercase()
        };
        values.map(|entry| name(&entry.value)).collect()
    };
    let wild = if is_wildcard { of("issuewild") } else { Vec::new() };
    let allowed = if wild.is_empty() { of("issue") } else { wild };
    let is_allowed = allowed.is_empty() || authority.iter().any(|own| allowed.contains(&own.to_lowercase()));
    (!is_allowed).then(|| {
        let others: Vec<&str> = allowed.iter().map(String::as_str).filter(|name| !name.is_empty()).collect();
        let others =
            if others.is_empty() { "no CA".to_owned() } else { format!("only {}", others.join(", ")) };
        format!(
            "the CAA record of {place} allows {others} to issue certificates: add `CAA 0 issue \"{}\"`, or \
             remove it",
            authority[0]
        )
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::UdpSocket;

    use super::*;
    use crate::resolver::tests::answer_with;

    fn entry(tag: &str, value: &str) -> CAA {
        let mut entry = CAA::new_issue(false, None, Vec::new());
        (entry.tag, entry.value) = (tag.into(), value.into());
        entry
    }

    #[test]
    fn entries_that_exclude_an_authority() {
        let own = ["letsencrypt.org".to_owned()];
        let refused = |entries: &[CAA], is_wildcard| refusal("a.example", entries, &own, is_wildcard);
        assert_eq!(refused(&[entry("iodef", "mailto:a@a.example")], false), None);
        assert_eq!(
            refused(&[entry("issue", "other.example"), entry("Issue", "LetsEncrypt.org; x=1")], false),
            None
        );
        let text = refused(&[entry("issue", "other.example")], false).unwrap();
        assert!(
            text.contains("allows only other.example") && text.contains("issue \"letsencrypt.org\""),
            "{text}"
        );
        assert!(refused(&[entry("issue", ";")], false).unwrap().contains("allows no CA"));
        let wild = [entry("issue", "letsencrypt.org"), entry("issuewild", ";")];
        assert!(refused(&wild, true).is_some() && refused(&wild, false).is_none());
    }

    #[tokio::test]
    async fn entries_are_read_from_the_answer() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let servers = [server.local_addr().unwrap()];
        let entry = RData::CAA(entry("issue", "other.example"));
        let (found, ()) =
            tokio::join!(look_up(&servers, "a.example", RecordType::CAA), answer_with(&server, entry));
        assert_eq!(entries(found.unwrap())[0].value, b"other.example");
    }
}
