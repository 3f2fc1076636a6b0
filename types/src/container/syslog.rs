//! Options of the log driver `syslog`. Releases accept any value for them, so an unknown one stands for the default.

use super::LogDriver;

/// Number of the default facility.
pub const DAEMON: u8 = 3;
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp",
    "ntp", "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4", "local5", "local6",
    "local7",
];

/// Form of a message's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Form {
    /// The short form of local daemons, without the host.
    #[default]
    Local,
    /// RFC 3164.
    Rfc3164,
    /// RFC 5424, with milliseconds.
    Rfc5424,
    /// RFC 5424, with microseconds.
    Rfc5424Micro,
}

/// Returns the value of `syslog-format`; none if it is unknown.
pub fn form(driver: &LogDriver) -> Option<Form> {
    match driver.option("syslog-format").to_ascii_lowercase().as_str() {
        "" => Some(Form::Local),
        "rfc3164" => Some(Form::Rfc3164),
        "rfc5424" => Some(Form::Rfc5424),
        "rfc5424micro" => Some(Form::Rfc5424Micro),
        _ => None,
    }
}

/// Returns the number of the facility that `syslog-facility` has by name or number; none if it is unknown.
pub fn facility(driver: &LogDriver) -> Option<u8> {
    let name = driver.option("syslog-facility");
    let is_it =
        |(number, known): &(u8, &str)| known.eq_ignore_ascii_case(name) || name.parse() == Ok(*number);
    let found = (0..).zip(FACILITIES).find(is_it).map(|(number, _)| number);
    found.or(name.is_empty().then_some(DAEMON))
}

/// Returns a warning for each option with an unknown value.
pub fn warnings(driver: &LogDriver) -> Vec<String> {
    let options = [
        ("syslog-facility", facility(driver).is_none(), "a name such as local0, or 0 to 23"),
        ("syslog-format", form(driver).is_none(), "rfc3164, rfc5424 or rfc5424micro"),
    ];
    let warning = |(key, is_unknown, expected): (&str, bool, &str)| {
        is_unknown.then(|| format!("log option {key} `{}` has no effect: use {expected}", driver.option(key)))
    };
    options.into_iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_does_not_matter_and_unknown_values_have_a_warning() {
        let read = |facility_name: &str, format: &str| {
            let options = [("syslog-facility", facility_name), ("syslog-format", format)];
            let options = options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            let driver = LogDriver { name: "syslog".into(), options };
            (facility(&driver), form(&driver), warnings(&driver).len())
        };
        assert_eq!(read("", ""), (Some(DAEMON), Some(Form::Local), 0));
        assert_eq!(read("LOCAL0", "RFC5424"), (Some(16), Some(Form::Rfc5424), 0));
        assert_eq!(read("23", "rfc5425"), (Some(23), None, 1));
        assert_eq!(read("24", "json"), (None, None, 2));
    }
}
