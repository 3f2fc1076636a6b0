//! Parses `--device /dev/fuse[:/dev/other][:rwm]`, which gives a container access to a device of the host.

use swarm_types::container::Device;

/// Parses one device.
pub(crate) fn parse(text: &str) -> Result<Device, String> {
    let is_access = |part: &str| !part.is_empty() && part.chars().all(|c| "rwm".contains(c));
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, access) = match parts.as_slice() {
        [source] => (*source, *source, "rwm"),
        [source, access] if is_access(access) => (*source, *source, *access),
        [source, target] => (*source, *target, "rwm"),
        [source, target, access] => (*source, *target, *access),
        _ => return Err(format!("`{text}` is not /dev/HOST[:/dev/CONTAINER][:rwm]")),
    };
    if source.is_empty() || target.is_empty() {
        return Err(format!("`{text}` is not /dev/HOST[:/dev/CONTAINER][:rwm]"));
    }
    Ok(Device { source: source.to_owned(), target: target.to_owned(), access: access.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_access() {
        for (text, target, access) in [
            ("/dev/fuse", "/dev/fuse", "rwm"),
            ("/dev/fuse:r", "/dev/fuse", "r"),
            ("/dev/fuse:/dev/x", "/dev/x", "rwm"),
            ("/dev/fuse:/dev/x:rw", "/dev/x", "rw"),
        ] {
            let device = Device { source: "/dev/fuse".into(), target: target.into(), access: access.into() };
            assert_eq!(parse(text), Ok(device), "{text}");
        }
        assert!(parse("").is_err() && parse("a:b:c:d").is_err() && parse("/dev/fuse:").is_err());
    }
}
