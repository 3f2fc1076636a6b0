//! Finds free ports for a node on a host whose usual ones are in use, as they are beside Docker in swarm mode.

use std::collections::BTreeSet;

/// First data path port that is suggested.
const OTHER_DATA_PATH: u16 = 4800;

/// Ports on which the programs of a host listen.
#[derive(Debug, Clone, Default)]
pub struct UsedPorts {
    tcp: BTreeSet<u16>,
    udp: BTreeSet<u16>,
}

impl UsedPorts {
    /// Reads hexadecimal port numbers, and skips other words.
    pub fn from_hex<'a>(tcp: impl Iterator<Item = &'a str>, udp: impl Iterator<Item = &'a str>) -> Self {
        let port = |word| u16::from_str_radix(word, 16).ok();
        UsedPorts { tcp: tcp.filter_map(port).collect(), udp: udp.filter_map(port).collect() }
    }

    /// Reads the kernel's tables in `/proc/net`.
    pub fn from_tables(tcp: &str, udp: &str) -> Self {
        UsedPorts::from_hex(in_state(tcp, "0A"), in_state(udp, "07"))
    }

    /// Returns the first free TCP port from `port` on.
    pub fn free_tcp(&self, port: u16) -> u16 {
        (port..u16::MAX).find(|port| !self.tcp.contains(port)).unwrap_or(u16::MAX)
    }

    /// True if this UDP port is free, and the next one, which encrypted networks use.
    pub fn is_data_path_free(&self, port: u16) -> bool {
        self.udp.range(port..=port.saturating_add(1)).next().is_none()
    }

    /// Returns a value for `--data-path-port`.
    pub fn free_data_path(&self) -> u16 {
        (OTHER_DATA_PATH..u16::MAX).find(|port| self.is_data_path_free(*port)).unwrap_or(OTHER_DATA_PATH)
    }
}

fn in_state<'a>(table: &'a str, state: &'a str) -> impl Iterator<Item = &'a str> {
    table.lines().filter_map(move |line| {
        let mut words = line.split_whitespace();
        let local = words.nth(1)?;
        (words.nth(1)? == state).then_some(local.rsplit(':').next()?)
    })
}

/// Returns the ports that are in use, with the flags that select free ones. `data_path`: only for a new cluster.
pub fn conflict(used: &UsedPorts, listen: u16, data_path: Option<u16>) -> Option<String> {
    let (mut ports, mut flags) = (Vec::new(), Vec::new());
    if used.tcp.contains(&listen) {
        ports.push(format!("{listen}/tcp"));
        flags.push(format!("--listen-addr 0.0.0.0:{}", used.free_tcp(listen)));
    }
    if let Some(port) = data_path.filter(|port| !used.is_data_path_free(*port)) {
        ports.extend(used.udp.range(port..=port.saturating_add(1)).map(|port| format!("{port}/udp")));
        flags.push(format!("--data-path-port {}", used.free_data_path()));
    }
    (!ports.is_empty()).then(|| format!("port {} is in use: use {}", ports.join(", "), flags.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_named_ports_are_free() {
        let tcp = "  sl  local_address rem_address   st\n0: 00000000:0949 00000000:0000 0A\n\
                   1: 00000000:094A 00000000:0000 0A\n2: 0100007F:094B 0100007F:A000 01\n";
        let used = UsedPorts::from_tables(tcp, "0: 0:12B5 0:0000 07\n1: 0:12C1 0:0000 07\n");
        assert_eq!(
            conflict(&used, 2377, Some(4789)).as_deref(),
            Some("port 2377/tcp, 4789/udp is in use: use --listen-addr 0.0.0.0:2379 --data-path-port 4802")
        );
        assert_eq!(conflict(&used, 2379, Some(4802)), None);
        assert_eq!(conflict(&used, 2379, None), None);
    }
}
