//! Names of devices in the Container Device Interface (CDI): `nvidia.com/gpu=all`.

/// Splits a qualified name `VENDOR/CLASS=DEVICE` into these three; `None` if it is no such name. The rules are those of
/// the specification, so that no path of a file is one.
pub fn split_name(name: &str) -> Option<(&str, &str, &str)> {
    let (kind, device) = name.split_once('=')?;
    let (vendor, class) = split_kind(kind)?;
    is_device(device).then_some((vendor, class, device))
}

/// Splits the kind of a device, `VENDOR/CLASS`.
pub fn split_kind(kind: &str) -> Option<(&str, &str)> {
    let (vendor, class) = kind.split_once('/')?;
    let is_valid =
        |part: &str| part.starts_with(|c: char| c.is_ascii_alphabetic()) && is_word(part, &['_', '-', '.']);
    (is_valid(vendor) && is_valid(class)).then_some((vendor, class))
}

/// Checks the name of a device without vendor and class, such as `0`, `all` or `GPU-1f2e`.
pub fn is_device(name: &str) -> bool {
    is_word(name, &['_', '-', '.', ':'])
}

/// True if a text consists of letters, digits and `others`, with a letter or digit at both ends.
fn is_word(text: &str, others: &[char]) -> bool {
    let is_end = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    is_end(text.chars().next())
        && is_end(text.chars().next_back())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(&c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn qualified_names_are_no_paths() {
        assert_eq!(split_name("nvidia.com/gpu=all"), Some(("nvidia.com", "gpu", "all")));
        assert_eq!(split_name("nvidia.com/gpu=0:1"), Some(("nvidia.com", "gpu", "0:1")));
        assert_eq!(split_name("v/c_1.x=GPU-1f"), Some(("v", "c_1.x", "GPU-1f")));
        for other in [
            "",
            "/dev/fuse",
            "/dev/a=b",
            "gpu=all",
            "a/b",
            "a/b=",
            "a/=c",
            "/b=c",
            "a/b/c=d",
            "1a/b=c",
            "a/b=c-",
            "a/b=c d",
            "a-/b=c",
            "a/b=c=d",
        ] {
            assert_eq!(split_name(other), None, "{other}");
        }
    }
}
