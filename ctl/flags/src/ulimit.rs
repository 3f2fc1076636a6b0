//! Parses `--ulimit nofile=1024:4096`, the soft and hard limit of each process. -1 stands for no limit.

use swarm_types::container::Ulimit;

/// Parses one limit.
pub fn parse(text: &str) -> Result<Ulimit, String> {
    let (name, limits) = text
        .split_once('=')
        .ok_or_else(|| format!("`{text}` is not NAME=SOFT[:HARD], e.g. nofile=1024:4096"))?;
    let number = |text: &str| match text.trim() {
        "-1" | "unlimited" => Ok(u64::MAX),
        digits => digits
            .parse::<u64>()
            .map_err(|_| format!("invalid limit `{text}`: use a number, or -1 for unlimited")),
    };
    let (soft, hard) = match limits.split_once(':') {
        Some((soft, hard)) => (number(soft)?, number(hard)?),
        None => (number(limits)?, number(limits)?),
    };
    Ok(Ulimit { name: name.trim().to_ascii_lowercase(), soft, hard })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn soft_and_hard() {
        for (text, soft, hard) in [
            ("nofile=1024:4096", 1024, 4096),
            ("nofile=1024", 1024, 1024),
            ("NOFILE=1024:-1", 1024, u64::MAX),
            ("nofile=unlimited", u64::MAX, u64::MAX),
        ] {
            assert_eq!(parse(text), Ok(Ulimit { name: "nofile".into(), soft, hard }), "{text}");
        }
        for text in ["nofile", "nofile=", "nofile=a", "nofile=1:"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
