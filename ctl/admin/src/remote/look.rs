//! Looks a machine over before anything is changed on it. A shell script collects [`Facts`]; [`troubles`] decides.

use std::collections::BTreeMap;

use swarm_ctl_base::output::human;
use swarm_ctl_base::ssh::quoted;
use swarm_types::cluster::build;
use swarm_types::cluster::port_conflict::{UsedPorts, conflict};
use swarm_types::time::Timestamp;

/// Command line of `swarmctl` on a machine, for the machine's own daemon.
pub(crate) const SWARMCTL: &str = "env PATH=/usr/local/bin:/usr/bin:/bin swarmctl -H unix:///run/swarmd.sock";

/// Beginning of the script's own lines. Others are greetings of login shells.
const MARK: &str = "swarmd-look ";
/// Free disk space for the programs, their copy and a few images.
const LEAST_FREE: u64 = 1 << 30;
/// Difference between clocks at which certificates may be refused, or logs mislead.
const CLOCK_LIMIT_MS: u64 = 10_000;

const SCRIPT: &str = r#"
LC_ALL=C; PATH=$PATH:/usr/local/bin:/usr/local/sbin:/usr/sbin:/sbin; export LC_ALL PATH
say() { printf 'swarmd-look %s=%s\n' "$1" "$2"; }
say seconds "$(date +%s)"
if [ "$(id -u)" = 0 ]; then say rights root
elif ! command -v sudo >/dev/null; then say rights none
elif sudo -n true 2>/dev/null; then say rights sudo
else say rights password; fi
say os "$(uname -s)"; say machine "$(uname -m)"; say kernel "$(uname -r)"; say name "$(uname -n)"
for dir in /var/lib /usr/local /var/tmp; do df -Pk "$dir" 2>/dev/null | awk 'NR == 2 { print $4 }'; done |
    sort -n | head -n 1 | { read -r free; say free_kb "$free"; }
[ -d /run/systemd/system ] && say systemd yes
able() { modprobe -qn "$1" 2>/dev/null || [ ! -r /proc/kallsyms ] || grep -qw "$2" /proc/kallsyms || say lacks_$1 yes; }
able overlay ovl_fill_super; able nf_tables nf_tables_newtable
ports() { say "$1" "$(cat /proc/net/$1 /proc/net/${1}6 2>/dev/null |
    awk -v state="$2" '$4 == state { sub(/.*:/, "", $2); if (!seen[$2]++) printf "%s ", $2 }')"; }
if [ -S /run/swarmd.sock ]; then say running yes; else ports tcp 0A; ports udp 07; fi
pidof dockerd >/dev/null && say docker yes
if dpkg-query -W -f '${Status}' swarmd 2>/dev/null | grep -Eq ' (installed|unpacked|half-|triggers-)'; then say kind deb
elif rpm -q swarmd >/dev/null 2>&1; then say kind rpm
elif [ -x /usr/local/bin/swarmd ] && [ -e /etc/systemd/system/swarmd.service ]; then say kind script; fi
say version "$(swarmd --version 2>/dev/null)"
cd /usr/local/bin && say sum "$(cat swarmd swarmd-shim swarmctl 2>/dev/null | sha256sum | cut -d ' ' -f 1)"
"#;

/// Returns the script that collects the facts. `managers`: `host:port` that the machine has to reach.
pub(crate) fn script(managers: &[String]) -> String {
    let mut script = SCRIPT.to_owned();
    for manager in managers {
        let Some((ip, port)) = manager.rsplit_once(':') else { continue };
        let path = quoted(&format!("/dev/tcp/{}/{port}", ip.trim_matches(['[', ']'])));
        let manager = quoted(manager);
        // Only bash opens connections by itself; without it, joining shows the same.
        script += &format!(
            "if command -v bash >/dev/null; then timeout 4 bash -c ': < \"$0\"' {path} 2>/dev/null || say far_{manager} yes; fi\n"
        );
    }
    script + "exit 0\n"
}

/// Way in which the programs on a machine were installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Deb,
    Rpm,
    /// By `install.sh`.
    Script,
}

/// Facts about a machine.
#[derive(Debug, Clone, Default)]
pub(crate) struct Facts {
    values: BTreeMap<String, String>,
    /// Difference between the clocks of the machine and this one, beyond the time that the answer took.
    clock_apart_ms: u64,
}

impl Facts {
    /// Reads the script's output. `asked` and `answered`: when it was started and when it ended.
    pub(crate) fn read(text: &str, asked: Timestamp, answered: Timestamp) -> Facts {
        let lines = text.lines().filter_map(|line| line.trim_end().strip_prefix(MARK)?.split_once('='));
        let values: BTreeMap<_, _> = lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let shown = values.get("seconds").and_then(|text| text.parse::<u64>().ok());
        let clock_apart_ms = shown.map_or(0, |seconds| {
            // `date` cuts the fraction off.
            let (first, last) =
                (seconds.saturating_mul(1000), seconds.saturating_mul(1000).saturating_add(999));
            first.saturating_sub(answered.0).max(asked.0.saturating_sub(last))
        });
        Facts { values, clock_apart_ms }
    }
    fn get(&self, key: &str) -> &str {
        self.values.get(key).map_or("", String::as_str)
    }
    fn has(&self, key: &str) -> bool {
        self.values.contains_key(key)
    }
    fn ending<'a>(&'a self, start: &'a str) -> impl Iterator<Item = &'a str> {
        self.values.keys().filter_map(move |key| key.strip_prefix(start))
    }
    pub(crate) fn is_root(&self) -> bool {
        self.get("rights") == "root"
    }
    pub(crate) fn needs_password(&self) -> bool {
        self.get("rights") == "password"
    }
    pub(crate) fn has_systemd(&self) -> bool {
        self.has("systemd")
    }
    /// True if a `swarmd` runs there.
    pub(crate) fn is_running(&self) -> bool {
        self.has("running")
    }
    /// Architecture as `uname -m` prints it.
    pub(crate) fn machine(&self) -> &str {
        self.get("machine")
    }
    /// Version of the installed programs; empty if there are none.
    pub(crate) fn version(&self) -> String {
        build::printed(self.get("version"))
    }
    /// Digest of the installed programs of `install.sh`, one after the other.
    pub(crate) fn digest(&self) -> &str {
        self.get("sum")
    }
    pub(crate) fn kind(&self) -> Option<Kind> {
        match self.get("kind") {
            "deb" => Some(Kind::Deb),
            "rpm" => Some(Kind::Rpm),
            "script" => Some(Kind::Script),
            _ => None,
        }
    }
}

/// Ports that a new node will use.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ports {
    pub(crate) listen: u16,
    pub(crate) data_path: u16,
    /// True for the first node, which chooses the data path port of the cluster.
    pub(crate) is_first: bool,
}

/// Returns the reasons why the machine cannot become a node now, each with its remedy.
pub(crate) fn troubles(facts: &Facts, ports: Ports) -> Vec<String> {
    let mut found = Vec::new();
    if facts.get("os") != "Linux" {
        found.push(format!("it runs {}, not Linux: choose another machine", facts.get("os")));
        return found;
    }
    if facts.get("rights") == "none" {
        found.push(
            "the user is not root and there is no sudo: connect as root@HOST, or install sudo".to_owned(),
        );
    }
    for module in facts.ending("lacks_") {
        let kernel = facts.get("kernel");
        found.push(format!(
            "its kernel {kernel} has no {module}: load the module `{module}`, or install the distribution's standard kernel"
        ));
    }
    if facts.clock_apart_ms > CLOCK_LIMIT_MS {
        let apart = human::duration(std::time::Duration::from_millis(facts.clock_apart_ms)).to_lowercase();
        found.push(format!(
            "its clock and this machine's are {apart} apart, so certificates would not be valid: correct the wrong clock \
             (`timedatectl set-ntp true`)"
        ));
    }
    let free = facts.get("free_kb").parse::<u64>().unwrap_or(u64::MAX / 1024).saturating_mul(1024);
    if free < LEAST_FREE {
        let (free, least) = (human::size(free), human::size(LEAST_FREE));
        found.push(format!("{free} of disk space is free, but {least} is required in /var/lib, /usr/local and /var/tmp: free up space"));
    }
    found.extend(port_troubles(facts, ports));
    for manager in facts.ending("far_") {
        let ports = (manager.rsplit(':').next().unwrap_or_default(), ports.data_path + 1);
        found.push(format!(
            "it cannot reach the manager {manager}: configure the firewalls to allow TCP port {} to managers, and UDP port {} \
             between all nodes",
            ports.0, ports.1
        ));
    }
    found
}

fn port_troubles(facts: &Facts, ports: Ports) -> Vec<String> {
    let used = UsedPorts::from_hex(facts.get("tcp").split(' '), facts.get("udp").split(' '));
    let cause = match facts.has("docker") {
        true => "Docker is running there",
        false => "other programs are running there (`ss -lntup` shows them)",
    };
    let mut found = Vec::from_iter(conflict(&used, ports.listen, ports.is_first.then_some(ports.data_path)));
    if !ports.is_first && !used.is_data_path_free(ports.data_path) {
        found.push(format!(
            "the cluster's data path port {}/udp or the next is in use: create the cluster with --data-path-port {}",
            ports.data_path,
            used.free_data_path()
        ));
    }
    found.into_iter().map(|text| format!("{cause}, and {text}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PORTS: Ports = Ports { listen: 2377, data_path: 4789, is_first: true };

    const NOW: Timestamp = Timestamp(1_795_232_523_400);

    fn facts(more: &str) -> Facts {
        let usual = "Welcome!\nswarmd-look seconds=1795232523\nswarmd-look rights=root\nswarmd-look os=Linux\n\
                     swarmd-look machine=x86_64\nswarmd-look kernel=6.1.0\nswarmd-look free_kb=40000000\n\
                     swarmd-look systemd=yes\n";
        Facts::read(&format!("{usual}{more}"), NOW, NOW)
    }

    fn trouble(more: &str) -> String {
        let mut all = troubles(&facts(more), PORTS);
        assert_eq!(all.len(), 1, "{more}: {all:?}");
        all.remove(0)
    }

    #[test]
    fn an_ordinary_machine_is_fine() {
        assert_eq!(troubles(&facts(""), PORTS), [""; 0]);
        assert_eq!(troubles(&facts("swarmd-look docker=yes\n"), PORTS), [""; 0], "Docker may stay");
    }

    #[test]
    fn each_trouble_has_a_remedy() {
        for (fact, problem, remedy) in [
            ("rights=none", "not root", "root@HOST"),
            ("lacks_overlay=yes", "no overlay", "standard kernel"),
            ("seconds=1795221723", "3 hours apart", "timedatectl"),
            ("free_kb=204800", "210MB of disk space", "free up space"),
            ("tcp=0016 0949", "port 2377/tcp", "ss -lntup"),
            ("far_10.0.0.1:2377=yes", "10.0.0.1:2377", "UDP port 4790"),
            ("os=Darwin", "Darwin", "another machine"),
        ] {
            let text = trouble(&format!("{MARK}{fact}\r\n"));
            assert!(text.contains(problem) && text.contains(remedy), "{text}");
        }
    }

    #[test]
    fn a_docker_swarm_stays_and_free_ports_are_named() {
        let swarm = "swarmd-look tcp=0949 1F0A \nswarmd-look udp=12B5\nswarmd-look docker=yes\n";
        assert_eq!(
            trouble(swarm),
            "Docker is running there, and port 2377/tcp, 4789/udp is in use: use --listen-addr 0.0.0.0:2378 --data-path-port 4800"
        );
        assert_eq!(troubles(&facts(swarm), Ports { listen: 2378, data_path: 4800, is_first: true }), [""; 0]);
        let joining = troubles(&facts(swarm), Ports { is_first: false, ..PORTS });
        assert!(joining[0].ends_with("use --listen-addr 0.0.0.0:2378"), "{joining:?}");
        assert!(joining[1].ends_with("create the cluster with --data-path-port 4800"), "{joining:?}");
    }

    #[test]
    fn the_time_of_the_answer_is_no_difference_of_clocks() {
        let text = "swarmd-look seconds=1000\n";
        let apart = |asked, answered| Facts::read(text, Timestamp(asked), Timestamp(answered)).clock_apart_ms;
        assert_eq!(apart(990_000, 1_005_000), 0);
        assert_eq!(apart(1_000_900, 1_001_000), 0);
        assert_eq!(apart(1_003_999, 1_004_000), 3_000);
        assert_eq!(apart(900_000, 901_000), 99_000);
    }

    #[test]
    fn the_script_runs_in_any_posix_shell() {
        let script = script(&["10.0.0.1:2377".into(), "[fd00::1]:2377".into()]);
        assert!(script.contains(" /dev/tcp/10.0.0.1/2377") && script.contains(" /dev/tcp/fd00::1/2377"));
        let checked = std::process::Command::new("sh").args(["-n", "-c", &script]).output().unwrap();
        assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));
        // Without managers it only reads what is on this machine.
        let output = std::process::Command::new("sh").args(["-c", &super::script(&[])]).output().unwrap();
        let facts = Facts::read(&String::from_utf8_lossy(&output.stdout), Timestamp(0), Timestamp::MAX);
        assert_eq!((facts.get("os"), facts.has("seconds")), ("Linux", true));
        assert!(facts.get("free_kb").parse::<u64>().is_ok(), "{facts:?}");
    }
}
