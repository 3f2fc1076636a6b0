//! MAC address that a user gives a container on a network (`--mac-address`).

use std::collections::BTreeMap;

/// Option of an attachment with the address. Docker's drivers know it by the same name.
pub const OPTION: &str = "com.docker.network.endpoint.macaddress";

/// Parses an address in one of the usual formats, `02:42:ac:11:00:02` or `02-42-ac-11-00-02`. Returns `None` also for
/// one of a group of devices, which no device can have, and for zero.
pub fn parse(text: &str) -> Option<[u8; 6]> {
    let separator = if text.contains('-') { '-' } else { ':' };
    let byte = |part: &str| match part.len() {
        2 if !part.starts_with('+') => u8::from_str_radix(part, 16).ok(),
        _ => None,
    };
    let bytes: Vec<u8> = text.split(separator).map(byte).collect::<Option<_>>()?;
    let address: [u8; 6] = bytes.try_into().ok()?;
    let is_of_group = address[0] & 1 == 1;
    (!is_of_group && address != [0; 6]).then_some(address)
}

/// Formats an address with colons.
pub fn text([a, b, c, d, e, f]: [u8; 6]) -> String {
    format!("{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{f:02x}")
}

/// Returns the address in the options of an attachment.
pub fn of(options: &BTreeMap<String, String>) -> Option<[u8; 6]> {
    parse(options.get(OPTION)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_single_devices_are_parsed() {
        for good in ["02:42:ac:11:00:0A", "02-42-ac-11-00-0a"] {
            assert_eq!(parse(good).map(text).as_deref(), Some("02:42:ac:11:00:0a"));
        }
        for bad in [
            "",
            "02:42:ac:11:00",
            "2:42:ac:11:0:2",
            "02:42:ac:11:00:0g",
            "03:42:ac:11:00:02",
            "00:00:00:00:00:00",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
