//! Validation of log drivers and their options.

use super::{Invalid, invalid};
use crate::container::log::{DRIVERS, LogDriver, Transport};
use crate::meta::Labels;
use crate::text::size;

/// Options of the log on the node. Docker has those with `cache-` for the drivers that send lines elsewhere.
const ROTATION: &str =
    "max-size max-file compress cache-max-size cache-max-file cache-compress cache-disabled";
const FIELDS: &str = "tag labels labels-regex env env-regex";
/// Options for a program that writes faster than the collector reads. They have no effect: no driver blocks.
const MODE: &str = "mode max-buffer-size";
const SYSLOG: &str = "syslog-address syslog-facility syslog-format syslog-tls-ca-cert syslog-tls-cert \
                      syslog-tls-key syslog-tls-skip-verify";
const GELF: &str = "gelf-address gelf-compression-type gelf-compression-level gelf-tcp-max-reconnect \
                    gelf-tcp-reconnect-delay";
const FLUENTD: &str = "fluentd-address fluentd-async fluentd-async-connect fluentd-async-reconnect-interval \
                       fluentd-buffer-limit fluentd-max-retries fluentd-request-ack fluentd-retry-wait \
                       fluentd-sub-second-precision fluentd-write-timeout fluentd-read-timeout";

/// True if the log driver has an option of this name.
pub fn is_log_option(driver: &str, key: &str) -> bool {
    let known: &[&str] = match driver {
        "none" => &[MODE],
        "syslog" => &[ROTATION, FIELDS, MODE, SYSLOG],
        "gelf" => &[ROTATION, FIELDS, MODE, GELF],
        "fluentd" => &[ROTATION, FIELDS, MODE, FLUENTD],
        _ => &[ROTATION, FIELDS, MODE],
    };
    known.iter().flat_map(|names| names.split(' ')).any(|name| name == key)
}

/// Checks a log driver and its options.
pub fn log(driver: &LogDriver) -> Result<(), Invalid> {
    let name = driver.name.as_str();
    if !name.is_empty() && !DRIVERS.contains(&name) {
        return invalid(
            "log-driver",
            format!("`{name}`: use json-file, local, journald, syslog, gelf, fluentd or none"),
        );
    }
    // As in Docker, the options of the default driver may stay when the output is discarded.
    let of_options = if name == "none" { "" } else { name };
    if let Some(odd) = driver.options.keys().find(|key| !is_log_option(of_options, key)) {
        return invalid("log-opt", format!("unknown option `{odd}` for log driver `{name}`"));
    }
    log_rotation(&driver.options)?;
    values(driver).or_else(|problem| invalid("log-opt", problem))
}

fn values(driver: &LogDriver) -> Result<(), String> {
    let transport = driver.collector()?.map(|collector| collector.transport);
    for (key, value) in &driver.options {
        let value = value.trim();
        let (is_valid, expected) = match key.as_str() {
            "gelf-compression-type" | "gelf-compression-level" if transport != Some(Transport::Udp) => {
                return Err(format!("{key} needs an address with udp://"));
            }
            "gelf-compression-type" => (["gzip", "zlib", "none"].contains(&value), "gzip, zlib or none"),
            "gelf-compression-level" => (value.parse().is_ok_and(|n: i8| (-1..=9).contains(&n)), "-1 to 9"),
            "fluentd-request-ack" | "fluentd-sub-second-precision" | "syslog-tls-skip-verify" => {
                (driver.flag(key).is_some(), "true or false")
            }
            "syslog-tls-ca-cert" | "syslog-tls-cert" | "syslog-tls-key" => {
                (value.is_empty() || value.starts_with('/'), "the absolute path of a file on the nodes")
            }
            _ => continue,
        };
        if !is_valid {
            return Err(format!("{key} `{value}`: use {expected}"));
        }
    }
    match driver.option("syslog-tls-cert").is_empty() == driver.option("syslog-tls-key").is_empty() {
        true => Ok(()),
        false => Err("syslog-tls-cert and syslog-tls-key must be set together".into()),
    }
}

/// Checks the values of the log options for the size and the number of files. An empty value stands for the default.
pub fn log_rotation(options: &Labels) -> Result<(), Invalid> {
    for (key, text) in
        options.iter().map(|(key, text)| (key, text.trim())).filter(|(_, text)| !text.is_empty())
    {
        let problem = match key.strip_prefix("cache-").unwrap_or(key) {
            "max-size" if !size::parse_decimal(text).is_ok_and(|n| n > 0) => {
                "is not a size above 0: use a value such as 10m"
            }
            "max-file" if !text.parse::<u32>().is_ok_and(|n| n > 0) => "is not a positive integer",
            _ => continue,
        };
        return invalid("log-opt", format!("{key} `{text}` {problem}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_checked_for_their_driver() {
        for (name, options, problem) in [
            ("gelf", "gelf-address=udp://a:1 gelf-compression-type=zlib gelf-compression-level=-1 env=A", ""),
            (
                "fluentd",
                "fluentd-async=true fluentd-request-ack=True cache-max-size=1m mode=non-blocking",
                "",
            ),
            ("syslog", "syslog-address=tcp+tls://a syslog-tls-cert=/c syslog-tls-key=/k", ""),
            ("none", "max-size=1m", ""),
            ("gelf", "tag=a", "gelf-address is required"),
            ("gelf", "gelf-address=tcp://a:1 gelf-compression-type=none", "needs an address with udp://"),
            ("gelf", "gelf-address=udp://a:1 gelf-compression-level=10", "use -1 to 9"),
            ("gelf", "gelf-address=udp://a:1 fluentd-async=true", "unknown option `fluentd-async`"),
            ("fluentd", "fluentd-request-ack=yes", "use true or false"),
            ("fluentd", "cache-max-file=0", "cache-max-file `0` is not"),
            ("syslog", "syslog-address=tls://a:6514", "tcp+tls://HOST:PORT"),
            ("syslog", "syslog-tls-cert=/c", "must be set together"),
            ("syslog", "syslog-tls-ca-cert=ca.pem", "absolute path"),
        ] {
            let pairs = options.split(' ').filter_map(|pair| pair.split_once('='));
            let driver =
                LogDriver { name: name.into(), options: pairs.map(|(k, v)| (k.into(), v.into())).collect() };
            let found = log(&driver).err().map(|error| error.problem).unwrap_or_default();
            assert!(found.contains(problem) && found.is_empty() == problem.is_empty(), "{options}: {found}");
        }
    }
}
