//! Registries that may be used without TLS or with an untrusted certificate, and additional trusted certificates. As in
//! Docker: `--insecure-registry` and `/etc/docker/certs.d`.

use std::fs;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use swarm_types::text::file::decode_lossy;

use super::RegistrySettings;

/// Checks of a registry's identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Trust {
    /// It needs TLS with a trusted certificate.
    Verified,
    /// It is exempt by its name.
    Named,
    /// All of its addresses are exempt. Connections must use these, because the next DNS answer may have others.
    At(Vec<SocketAddr>),
}

impl Trust {
    pub(super) fn is_insecure(&self) -> bool {
        *self != Trust::Verified
    }

    /// One address outside of the networks is enough to keep the checks (CVE-2026-92543).
    fn of_addresses(addrs: Vec<IpAddr>, networks: &[IpNet]) -> Trust {
        let is_exempt = |addr: &IpAddr| networks.iter().any(|network| network.contains(addr));
        match !addrs.is_empty() && addrs.iter().all(is_exempt) {
            // The port is that of the URL.
            true => Trust::At(addrs.into_iter().map(|addr| (addr, 0).into()).collect()),
            false => Trust::Verified,
        }
    }
}

/// Exempts loopback addresses and the entries of the settings: a host, with its port if it has one, or a network.
pub(super) async fn of(settings: &RegistrySettings, host: &str) -> Trust {
    let is_plain_mirror = |mirror: &String| mirror.starts_with("http://") && bare(mirror) == host;
    if is_loopback(host)
        || settings.insecure_registries.iter().any(|named| bare(named) == host)
        || settings.mirrors.iter().any(is_plain_mirror)
    {
        return Trust::Named;
    }
    let networks: Vec<IpNet> =
        settings.insecure_registries.iter().filter_map(|named| bare(named).parse().ok()).collect();
    if networks.is_empty() {
        return Trust::Verified;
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
    Trust::of_addresses(addrs, &networks)
}

/// Returns the certificates that are trusted only for this host: `HOST[:PORT]/*.crt`.
pub(super) fn certificates(settings: &RegistrySettings, host: &str) -> Vec<Vec<u8>> {
    let Ok(files) = fs::read_dir(settings.certificates.join(host)) else { return Vec::new() };
    let files =
        files.flatten().map(|file| file.path()).filter(|path| path.extension().is_some_and(|e| e == "crt"));
    let read = |path: std::path::PathBuf| match fs::read(&path).map(|bytes| decode_lossy(&bytes).into_bytes())
    {
        Ok(pem) if has_certificate(&pem) => Some(pem),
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

/// Returns the host and port of a registry, which may be given as a URL.
pub(super) fn bare(named: &str) -> &str {
    let named = named.strip_prefix("http://").or_else(|| named.strip_prefix("https://")).unwrap_or(named);
    named.strip_suffix('/').unwrap_or(named)
}

pub(super) fn without_port(host: &str) -> &str {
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
            assert!(of(&settings, yes).await.is_insecure(), "{yes}");
        }
        let none = RegistrySettings::default();
        for no in
            ["127.evil.com", "localhost.evil.com:1", "10.0.0.1:5000", "docker.io", "[::2]:1", "reg.lab:5000"]
        {
            assert!(!of(&none, no).await.is_insecure(), "{no}");
        }
        for no in ["11.0.0.1", "[fe80::1]:1"] {
            assert!(!of(&settings, no).await.is_insecure(), "{no}");
        }
    }

    #[test]
    fn a_network_exempts_a_name_only_with_all_its_addresses() {
        let of = |addrs: &[[u8; 4]]| {
            Trust::of_addresses(
                addrs.iter().copied().map(IpAddr::from).collect(),
                &["10.0.0.0/8".parse().unwrap()],
            )
        };
        assert_eq!(of(&[[10, 0, 0, 1]]), Trust::At(vec![([10, 0, 0, 1], 0).into()]));
        assert_eq!(of(&[[192, 0, 2, 1], [10, 0, 0, 1]]), Trust::Verified);
        assert_eq!(of(&[]), Trust::Verified);
    }
}
