//! Reads the content of a secret or config from a file or standard input.

use std::fs::File;
use std::io::{IsTerminal, Read};
use std::path::Path;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_types::data::{Content, DataKind};

/// Reads the whole content without any change. No newline is added or removed.
pub(super) fn read(kind: DataKind, path: &Path) -> Outcome<Content> {
    if path.as_os_str() == "-" {
        let mut input = std::io::stdin().lock();
        if input.is_terminal() {
            output::note(&format!("Enter the {}, then press Ctrl-D on an empty line.", kind.as_str()));
        }
        return all(kind, "standard input", &mut input);
    }
    let name = path.display().to_string();
    let mut file = File::open(path).map_err(|e| Failure::io(format!("read {name}"), &e))?;
    all(kind, &name, &mut file)
}

/// Reads the content up to the size limit. Fails if it is longer, or empty in a secret.
fn all(kind: DataKind, name: &str, input: &mut impl Read) -> Outcome<Content> {
    let most = kind.max_bytes();
    let mut bytes = Vec::new();
    let limit = u64::try_from(most).unwrap_or(u64::MAX).saturating_add(1);
    input.take(limit).read_to_end(&mut bytes).map_err(|e| Failure::io(format!("read {name}"), &e))?;
    if bytes.len() > most {
        let word = kind.as_str();
        return Err(Failure::Refused(format!(
            "{name} is too large: the maximum size of a {word} is {most} bytes"
        )));
    }
    if bytes.is_empty() && kind == DataKind::Secret {
        return Err(Failure::Refused(format!("{name} is empty: a secret must contain at least 1 byte")));
    }
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_stay_as_they_are() {
        let text = b"\xef\xbb\xbfa\r\n\0b\r\n";
        let read = |kind, bytes: &[u8]| all(kind, "f", &mut &*bytes).map(|content| content.0.to_vec());
        assert_eq!(read(DataKind::Secret, text).unwrap(), text);
        assert_eq!(read(DataKind::Config, b"").unwrap(), b"");
        assert_eq!(
            read(DataKind::Secret, b"").unwrap_err().to_string(),
            "f is empty: a secret must contain at least 1 byte"
        );
        assert!(read(DataKind::Secret, &vec![1; 511_999]).is_ok());
        let large = read(DataKind::Secret, &vec![1; 512_000]).unwrap_err().to_string();
        assert_eq!(large, "f is too large: the maximum size of a secret is 511999 bytes");
    }
}
