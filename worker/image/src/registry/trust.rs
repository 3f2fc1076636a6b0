//! Registries that may be used without TLS or with an untrusted certificate, and additional trusted certificates. As in
//! Docker: `--insecure-registry` and `/etc/docker/certs.d`.

use std::fs;
use std::net::IpAddr;

use ipnet::IpNet;

use super::RegistrySettings;

/// True for loopback addresses and for entries of the settings: a host, with its port if it has one, or a network.
pub(super) async fn is_insecure(settings: &RegistrySettings, host: &str) -> bool {
    let is_plain_mirror = |mirror: &String| mirror.starts_with("http://") && bare(mirror) == host;
    if is_loopback(host)
        || settings.insecure_registries.iter().any(|named| bare(named) == host)
        || settings.mirrors.iter().any(is_plain_mirror)
    {
        return true;
    }
    let networks: Vec<IpNet> =
        settings.insecure_registries.iter().filter_map(|named| bare(named).parse().ok()).collect();
    if networks.is_empty() {
        return false;
    }
    let name = without_port(host);
    let addrs: Vec<IpAddr> = match name.parse() {
        Ok(addr) => vec![addr],
        Err(_) => match tokio::time::timeout(settings.connect(), tokio::net::lookup_host((name, 0))).await {
            Ok(Ok(found)) => found.map(|addr| addr.ip()).collect(),
            // The connection will fail with the reason.
            Ok(Err(_)) | Err(_) => Vec::new(),
        },
    };
    addrs.iter().any(|addr| networks.iter().any(|network| network.contains(addr)))
}

/// Returns the certificates that are trusted only for this host: `HOST[:PORT]/*.crt`.
pub(super) fn certificates(settings: &RegistrySettings, host: &str) -> Vec<Vec<u8>> {
    let Ok(files) = fs::read_dir(settings.certificates.join(host)) else { return Vec::new() };
    let files =
        files.flatten().map(|file| file.path()).filter(|path| path.extension().is_some_and(|e| e == "crt"));
    let read = |path: std::path::PathBuf| match fs::read(&path) {
        Ok(pem) if has_certificate(&pem) => Some(without_mark(pem)),
        Ok(_) => {
            tracing::warn!(
                path = %path.display(),
                "CA file of a registry has no PEM certificate: it must begin with -----BEGIN CERTIFICATE-----"
            );
            None
        }
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "CA certificate of a registry cannot be read");
            None
        }
    };
    files.filter_map(read).collect()
}

fn has_certificate(pem: &[u8]) -> bool {
    const BEGIN: &[u8] = b"-----BEGIN CERTIFICATE-----";
    pem.windows(BEGIN.len()).any(|part| part == BEGIN)
}

/// Removes a byte order mark, which editors on Windows write, and which would hide the first line.
fn without_mark(pem: Vec<u8>) -> Vec<u8> {
    pem.strip_prefix(b"\xef\xbb\xbf").map(<[u8]>::to_vec).unwrap_or(pem)
}

/// Returns the host and port of a registry, which may be given as a URL.
pub(super) fn bare(named: &str) -> &str {
    let named = named.strip_prefix("http://").or_else(|| named.strip_prefix("https://")).unwrap_or(named);
    named.strip_suffix('/').unwrap_or(named)
}

fn without_port(host: &str) -> &str {
    match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((six, _)) => six,
        None => host.split(':').next().unwrap_or(host),
    }
}

/// True for `localhost`, 127.0.0.0/8 and ::1, with or without a port.
fn is_loopback(host: &str) -> bool {
    let name = without_port(host);
    name == "localhost" || name.parse::<IpAddr>().is_ok_and(|addr| addr.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn loopback_and_what_is_named_is_insecure() {
        let named = ["reg.lab:5000", "10.0.0.0/8", "http://old.lab/", "fd00::/8"];
        let settings = RegistrySettings {
            insecure_registries: named.map(Into::into).to_vec(),
            ..RegistrySettings::default()
        };
        for yes in [
            "localhost",
            "localhost:5000",
            "127.0.0.1:1",
            "127.9.9.9",
            "[::1]:5000",
            "reg.lab:5000",
            "10.1.2.3:5000",
            "old.lab",
            "[fd00::1]:5000",
        ] {
            assert!(is_insecure(&settings, yes).await, "{yes}");
        }
        let none = RegistrySettings::default();
        for no in
            ["127.evil.com", "localhost.evil.com:1", "10.0.0.1:5000", "docker.io", "[::2]:1", "reg.lab:5000"]
        {
            assert!(!is_insecure(&none, no).await, "{no}");
        }
        for no in ["11.0.0.1", "[fe80::1]:1"] {
            assert!(!is_insecure(&settings, no).await, "{no}");
        }
    }
}
