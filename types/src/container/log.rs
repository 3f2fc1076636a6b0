//! [`LogDriver`]: the destination of a container's output, and the address of its collector.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv6Addr;

/// Names of the log drivers.
pub const DRIVERS: [&str; 7] = ["fluentd", "gelf", "journald", "json-file", "local", "none", "syslog"];
/// Socket of the host's journal.
const JOURNAL: &str = "/run/systemd/journal/socket";
/// Socket of the host's syslog daemon.
const SYSLOG: &str = "/dev/log";

/// Destination of a container's output.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogDriver {
    /// One of [`DRIVERS`]; empty: the cluster's default, or else `local`.
    pub name: String,
    /// Options of the driver, with Docker's names.
    pub options: BTreeMap<String, String>,
}

/// Protocol by which a collector is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Transport {
    Udp,
    Tcp,
    /// TLS over TCP.
    Tls,
    /// Unix socket of either type.
    Unix,
    /// Unix socket for datagrams.
    Unixgram,
}

/// Server that receives the lines of a log driver.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Collector {
    pub transport: Transport,
    /// Host name, IP address, or path of a socket.
    pub host: String,
    /// Port; 0 for a Unix socket.
    pub port: u16,
}

impl LogDriver {
    /// Returns the value of an option; empty if it is not set.
    pub fn option(&self, name: &str) -> &str {
        self.options.get(name).map_or("", |value| value.trim())
    }

    /// Returns the value of an option in the forms of Go's `ParseBool`; none if it has another one.
    pub fn flag(&self, name: &str) -> Option<bool> {
        match self.option(name).to_ascii_lowercase().as_str() {
            "1" | "t" | "true" => Some(true),
            "" | "0" | "f" | "false" => Some(false),
            _ => None,
        }
    }

    /// Returns the default driver with the options of this one, which names no driver.
    #[must_use]
    pub fn over(&self, default: &LogDriver) -> LogDriver {
        let options = default.options.iter().chain(&self.options);
        LogDriver {
            name: default.name.clone(),
            options: options.map(|(k, v)| (k.clone(), v.clone())).collect(),
        }
    }

    /// Returns the collector; none if the lines stay on the node.
    ///
    /// # Errors
    /// Returns the reason, with the valid forms, if the address is missing or invalid.
    pub fn collector(&self) -> Result<Option<Collector>, String> {
        use Transport::{Tcp, Tls, Udp, Unix, Unixgram};
        let key = format!("{}-address", self.name);
        let socket =
            |transport, path: &str| Ok(Some(Collector { transport, host: path.to_owned(), port: 0 }));
        let (address, schemes, port): (String, &[(&str, Transport)], _) =
            match (&*self.name, self.option(&key)) {
                ("journald", _) => return socket(Unixgram, JOURNAL),
                ("syslog", "") => return socket(Unixgram, SYSLOG),
                ("syslog", text) => {
                    let all = &[
                        ("udp", Udp),
                        ("tcp", Tcp),
                        ("tcp+tls", Tls),
                        ("unix", Unix),
                        ("unixgram", Unixgram),
                    ];
                    (text.into(), all, Some(514))
                }
                ("gelf", "") => {
                    return Err(format!("{key} is required, such as udp://graylog.example:12201"));
                }
                ("gelf", text) => (text.into(), &[("udp", Udp), ("tcp", Tcp)], None),
                ("fluentd", text) => {
                    let text = if text.contains("://") { text.into() } else { format!("tcp://{text}") };
                    (text, &[("tcp", Tcp), ("tls", Tls), ("unix", Unix)], Some(24224))
                }
                _ => return Ok(None),
            };
        let forms = schemes.iter().map(|(scheme, transport)| match transport {
            Unix | Unixgram => format!("{scheme}:///PATH"),
            Udp | Tcp | Tls => format!("{scheme}://HOST:PORT"),
        });
        let invalid = || format!("{key} `{}`: use {}", self.option(&key), Vec::from_iter(forms).join(", "));
        Collector::parse(&address, schemes, port).map(Some).ok_or_else(invalid)
    }
}

impl Collector {
    fn parse(text: &str, schemes: &[(&str, Transport)], default_port: Option<u16>) -> Option<Collector> {
        let (scheme, rest) = text.split_once("://")?;
        let (_, transport) = *schemes.iter().find(|(known, _)| known.eq_ignore_ascii_case(scheme))?;
        if matches!(transport, Transport::Unix | Transport::Unixgram) {
            let is_path = rest.starts_with('/') && rest.len() > 1;
            return is_path.then(|| Collector { transport, host: rest.to_owned(), port: 0 });
        }
        let rest = rest.trim_end_matches('/');
        let (host, port) = match rest.rsplit_once(':').filter(|_| !rest.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0)?),
            None => (rest, default_port?),
        };
        let host = match host.strip_prefix('[') {
            Some(inner) => inner.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?.to_string(),
            None if host.is_empty() => "127.0.0.1".to_owned(),
            None if host.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) => host.to_owned(),
            None => return None,
        };
        Some(Collector { transport, host, port })
    }
}

impl fmt::Display for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Collector { transport, host, port } = self;
        let scheme = match transport {
            Transport::Unix | Transport::Unixgram => return f.write_str(host),
            Transport::Udp => "udp",
            Transport::Tcp => "tcp",
            Transport::Tls => "tls",
        };
        match host.contains(':') {
            true => write!(f, "{scheme}://[{host}]:{port}"),
            false => write!(f, "{scheme}://{host}:{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn collector(name: &str, address: &str) -> Result<String, String> {
        let driver =
            LogDriver { name: name.into(), options: [(format!("{name}-address"), address.into())].into() };
        driver.collector().map(|found| found.map(|collector| collector.to_string()).unwrap_or_default())
    }

    #[test]
    fn addresses_have_dockers_defaults() {
        for (name, address, expected) in [
            ("local", "", ""),
            ("syslog", "", "/dev/log"),
            ("syslog", "udp://logs.example", "udp://logs.example:514"),
            ("syslog", " TCP+TLS://[fd00::1]:6514/\r", "tls://[fd00::1]:6514"),
            ("syslog", "tcp://[::1]", "tcp://[::1]:514"),
            ("syslog", "unix:///run/log", "/run/log"),
            ("gelf", "udp://:12201", "udp://127.0.0.1:12201"),
            ("fluentd", "", "tcp://127.0.0.1:24224"),
            ("fluentd", "fluent_bit:5000", "tcp://fluent_bit:5000"),
            ("fluentd", "tls://logs.example", "tls://logs.example:24224"),
        ] {
            assert_eq!(collector(name, address).as_deref(), Ok(expected), "{name} {address}");
        }
    }

    #[test]
    fn an_invalid_address_is_refused_with_the_valid_forms() {
        for (name, address) in [
            ("gelf", "udp://graylog"),
            ("gelf", "graylog:12201"),
            ("gelf", "tcp://graylog:70000"),
            ("syslog", "https://logs.example:514"),
            ("syslog", "tcp://fd00::1:514"),
            ("fluentd", "unix://"),
            ("fluentd", "tcp://logs.example/path"),
        ] {
            assert!(collector(name, address).unwrap_err().contains("tcp://HOST:PORT"), "{name} {address}");
        }
        assert!(collector("gelf", "").unwrap_err().starts_with("gelf-address is required"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default() })]
        #[test]
        fn a_printed_address_is_the_same_collector(text in r"(tcp://|tls://)?[\[\]a1.:/ä]{0,10}") {
            if let Ok(printed) = collector("fluentd", &text) {
                prop_assert_eq!(collector("fluentd", &printed), Ok(printed));
            }
        }
    }
}
