//! Content of `/etc/resolv.conf` for containers and for the steps of builds.

use std::fs;
use std::net::IpAddr;

use swarm_types::container::DnsSettings;

/// Line of `resolv.conf` for name lookups that the node answers.
pub(crate) const NODE_SERVER: &str = "nameserver 127.0.0.11";

/// Returns the same `resolv.conf` as Docker on user-defined networks: the node answers at this address, and forwards
/// names that it does not know to the task's own servers. Options of the host's file are kept.
pub(crate) fn resolv_conf(host: &str, dns: &DnsSettings) -> String {
    let lines = own_lines(dns);
    let options = if dns.options.is_empty() { options(host).join(" ") } else { dns.options.join(" ") };
    let search = if dns.search.is_empty() { search(host) } else { lines.search };
    format!("{NODE_SERVER}\noptions {options}\n{search}")
}

/// Returns the `resolv.conf` of a build's steps on a network with names.
pub(crate) fn resolv_conf_of_node() -> String {
    resolv_conf(&host_resolv_conf(), &DnsSettings::default())
}

/// Returns the host's `resolv.conf` with DNS servers that a container on the default bridge can reach.
pub(crate) fn resolv_conf_of_host() -> String {
    without_loopback(&host_resolv_conf())
}

/// Returns the host's file, in which settings of the task replace the host's lines.
pub(crate) fn of_host(host: String, dns: &DnsSettings) -> String {
    if *dns == DnsSettings::default() {
        return host;
    }
    let own = own_lines(dns);
    let settings = [
        (vec!["nameserver"], !dns.servers.is_empty()),
        (vec!["search", "domain"], !dns.search.is_empty()),
        (vec!["options"], !dns.options.is_empty()),
    ];
    let is_kept = |line: &&str| {
        let word = line.split_whitespace().next().unwrap_or_default();
        !settings.iter().any(|(words, is_set)| *is_set && words.contains(&word))
    };
    let kept: String = host.lines().filter(is_kept).map(|line| format!("{line}\n")).collect();
    kept + &own.servers + &own.search + &own.options
}

struct OwnLines {
    servers: String,
    search: String,
    options: String,
}

fn own_lines(dns: &DnsSettings) -> OwnLines {
    let domains: Vec<&str> = dns.search.iter().map(String::as_str).filter(|domain| *domain != ".").collect();
    let line = |word: &str, rest: &[&str]| match rest {
        [] => String::new(),
        rest => format!("{word} {}\n", rest.join(" ")),
    };
    OwnLines {
        servers: dns.servers.iter().map(|server| format!("nameserver {server}\n")).collect(),
        search: line("search", &domains),
        options: line("options", &dns.options.iter().map(String::as_str).collect::<Vec<_>>()),
    }
}

/// Returns the host's file; an empty text if it cannot be read.
pub(crate) fn host_resolv_conf() -> String {
    String::from_utf8_lossy(&fs::read("/etc/resolv.conf").unwrap_or_default()).into_owned()
}

/// Returns the host's file with DNS servers that a container can reach. Those on loopback belong to systemd-resolved,
/// which lists its own servers in another file. Without any server, names do not resolve.
pub(crate) fn without_loopback(text: &str) -> String {
    reachable(text, || fs::read_to_string("/run/systemd/resolve/resolv.conf").ok())
}

fn reachable(text: &str, behind_stub: impl FnOnce() -> Option<String>) -> String {
    let is_loopback = |line: &&str| {
        let mut words = line.split_whitespace();
        words.next() == Some("nameserver")
            && words
                .next()
                .and_then(|addr| addr.parse::<IpAddr>().ok())
                .is_some_and(|addr| addr.is_loopback())
    };
    if text.lines().any(|line| is_loopback(&line))
        && let Some(behind) = behind_stub()
    {
        return behind;
    }
    text.lines().filter(|line| !is_loopback(line)).map(|line| format!("{line}\n")).collect()
}

/// Returns the host's options, with `ndots:0` unless the host sets `ndots`: a name without a dot is looked up as it is.
fn options(host: &str) -> Vec<&str> {
    let lines = host.lines().map(str::split_whitespace);
    let of_options = lines.filter_map(|mut words| (words.next() == Some("options")).then_some(words));
    let dots = |option: &str| option.strip_prefix("ndots:").map(|dots| dots.parse::<u32>().is_ok());
    let mut options: Vec<&str> = of_options.flatten().filter(|option| dots(option) != Some(false)).collect();
    if !options.iter().any(|option| dots(option).is_some()) {
        options.push("ndots:0");
    }
    options
}

/// Returns the search domains of the host for names without a dot, which Docker adopts too. The last of several lines
/// counts (resolv.conf(5)); `.` stands for no domain.
fn search(host: &str) -> String {
    let mut lines = host.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        matches!(words.next(), Some("search" | "domain")).then_some(words)
    });
    let domains: Vec<_> = lines.next_back().into_iter().flatten().filter(|domain| *domain != ".").collect();
    if domains.is_empty() { String::new() } else { format!("search {}\n", domains.join(" ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_the_task_replace_those_of_the_host() {
        let dns = DnsSettings {
            servers: vec![[9, 9, 9, 9].into()],
            search: vec!["lab.example".into()],
            options: vec!["timeout:1".into()],
        };
        let host = "# kept\nnameserver 10.0.0.1\ndomain old\noptions rotate\n";
        assert_eq!(
            of_host(host.into(), &dns),
            "# kept\nnameserver 9.9.9.9\nsearch lab.example\noptions timeout:1\n"
        );
        assert_eq!(resolv_conf(host, &dns), "nameserver 127.0.0.11\noptions timeout:1\nsearch lab.example\n");
        let none = DnsSettings { search: vec![".".into()], ..DnsSettings::default() };
        assert_eq!(resolv_conf("search a.example\n", &none), "nameserver 127.0.0.11\noptions ndots:0\n");
    }

    #[test]
    fn options_of_the_host_hold() {
        let made = |host: &str| resolv_conf(host, &DnsSettings::default());
        assert_eq!(made(""), "nameserver 127.0.0.11\noptions ndots:0\n");
        assert_eq!(
            made("options timeout:1\nnameserver 9.9.9.9\noptions attempts:5 rotate\nsearch lab.example\n"),
            "nameserver 127.0.0.11\noptions timeout:1 attempts:5 rotate ndots:0\nsearch lab.example\n"
        );
        assert_eq!(made("options ndots:2\n"), "nameserver 127.0.0.11\noptions ndots:2\n");
        assert_eq!(made("options ndots:x edns0\n"), "nameserver 127.0.0.11\noptions edns0 ndots:0\n");
    }

    #[test]
    fn a_stub_on_loopback_is_no_help_to_a_container() {
        let resolved = || Some("nameserver 192.0.2.53\n".to_owned());
        assert_eq!(reachable("nameserver 9.9.9.9\nsearch a\n", resolved), "nameserver 9.9.9.9\nsearch a\n");
        let ubuntu = "nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch .\n";
        assert_eq!(reachable(ubuntu, resolved), "nameserver 192.0.2.53\n");
        assert_eq!(reachable("nameserver ::1\nnameserver 9.9.9.9\n", || None), "nameserver 9.9.9.9\n");
    }

    #[test]
    fn domains_of_the_host_are_searched() {
        assert_eq!(search("nameserver 1.1.1.1\n"), "");
        assert_eq!(search("search .\n"), "");
        assert_eq!(
            search("domain old\nsearch corp.example  lab.example\n"),
            "search corp.example lab.example\n"
        );
    }
}
