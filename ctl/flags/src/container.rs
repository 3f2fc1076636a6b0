//! Flags for containers, shared by `service create` and `service update`. A missing flag leaves the setting unchanged.

use swarm_types::container::security_label::LabelOptions;
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{ContainerSpec, LogDriver, Privileges};

use super::health::HealthFlags;
use super::setting::SettingFlags;
use super::{capability, label};

/// Flags for the containers of a service.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ContainerFlags {
    #[command(flatten)]
    health: HealthFlags,
    /// Add a capability, e.g. NET_ADMIN, or ALL
    #[arg(long, value_name = "CAPABILITY", value_parser = capability::parse)]
    cap_add: Vec<String>,
    /// Drop a capability, or ALL
    #[arg(long, value_name = "CAPABILITY", value_parser = capability::parse)]
    cap_drop: Vec<String>,
    /// Run an init process in the container that forwards signals and reaps orphaned processes
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true, value_name = "BOOL")]
    init: Option<bool>,
    /// Allocate a pseudo-TTY
    #[arg(short, long, num_args = 0..=1, default_missing_value = "true", require_equals = true, value_name = "BOOL")]
    tty: Option<bool>,
    #[command(flatten)]
    settings: SettingFlags,
    /// CPU shares (relative weight), 2 to 262144 [default: 1024]
    #[arg(long, value_name = "N")]
    cpu_shares: Option<i32>,
    /// Log driver: json-file, local, journald, syslog, gelf, fluentd or none [default: the cluster's, or local]
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Log driver option, e.g. max-size=10m
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    log_opt: Vec<(String, String)>,
    /// no-new-privileges, apparmor=PROFILE, label=OPTION, or seccomp=unconfined (on nodes that allow it)
    #[arg(long, value_name = "OPTION", value_parser = security)]
    security_opt: Vec<Security>,
    /// Allow all capabilities and devices of the host (on nodes that allow it)
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true, value_name = "BOOL")]
    privileged: Option<bool>,
    /// host: use the host's PID namespace (on nodes that allow it); private: the container's own
    #[arg(long, value_name = "MODE", value_parser = is_host)]
    pid: Option<bool>,
    /// host: use the host's System V IPC (on nodes that allow it); private: the container's own
    #[arg(long, value_name = "MODE", value_parser = is_host)]
    ipc: Option<bool>,
    /// host: use the host's user namespace, e.g. for programs that create device files; default: follow the cluster setting
    #[arg(long, value_name = "MODE", value_parser = userns)]
    userns: Option<Userns>,
    /// Isolation technology: only default is supported
    #[arg(id = "isolation", long = "isolation", value_name = "KIND", value_parser = ["default", ""], hide_short_help = true)]
    _isolation: Option<String>,
}

/// A change by `--security-opt`.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Security {
    NoNewPrivileges(bool),
    NoSeccomp(bool),
    /// `apparmor=…` or `label=…`.
    Label(String),
}

impl ContainerFlags {
    /// Applies the given flags to `spec`.
    pub(crate) fn apply(&self, spec: &mut ContainerSpec) -> Result<(), String> {
        self.health.apply(&mut spec.health)?;
        spec.init = self.init.unwrap_or(spec.init);
        spec.tty = self.tty.unwrap_or(spec.tty);
        self.settings.apply(spec);
        spec.cpu_shares = self.cpu_shares.unwrap_or(spec.cpu_shares);
        if let Some(name) = &self.log_driver {
            spec.log = LogDriver { name: name.trim().to_ascii_lowercase(), ..LogDriver::default() };
        }
        spec.log.options.extend(self.log_opt.iter().cloned());
        for option in &self.security_opt {
            if let Security::Label(option) = option {
                spec.privileges.labels.set(option)?;
            }
        }
        self.privileges(&mut spec.privileges);
        Ok(())
    }

    fn privileges(&self, privileges: &mut Privileges) {
        capability::change(privileges, &self.cap_add, &self.cap_drop);
        for option in &self.security_opt {
            match option {
                Security::NoNewPrivileges(is_on) => privileges.no_new_privileges = *is_on,
                Security::NoSeccomp(is_on) => privileges.no_seccomp = *is_on,
                Security::Label(_) => {}
            }
        }
        privileges.privileged = self.privileged.unwrap_or(privileges.privileged);
        privileges.host_pid = self.pid.unwrap_or(privileges.host_pid);
        privileges.host_ipc = self.ipc.unwrap_or(privileges.host_ipc);
        privileges.userns = self.userns.unwrap_or(privileges.userns);
    }
}

/// Parses a value of `--userns`. Managers replace `Private` with the setting of the cluster.
fn userns(text: &str) -> Result<Userns, String> {
    match text {
        "host" => Ok(Userns::Host),
        "default" | "" => Ok(Userns::Private),
        _ => Err("expected host or default".into()),
    }
}

fn is_host(text: &str) -> Result<bool, String> {
    match text {
        "host" => Ok(true),
        "private" | "shareable" | "" => Ok(false),
        _ => Err("expected host or private".into()),
    }
}

/// Parses a security option. Docker separates name and value by `=`, in older files by `:`.
fn security(text: &str) -> Result<Security, String> {
    let (key, value) = text.split_once(['=', ':']).unwrap_or((text, ""));
    match (key, value) {
        ("no-new-privileges", "" | "true") => Ok(Security::NoNewPrivileges(true)),
        ("no-new-privileges", "false") => Ok(Security::NoNewPrivileges(false)),
        ("seccomp", "unconfined") => Ok(Security::NoSeccomp(true)),
        ("seccomp", "builtin") => Ok(Security::NoSeccomp(false)),
        ("seccomp", _) => {
            Err("only Docker's default seccomp profile is supported: use seccomp=unconfined or builtin".into())
        }
        ("apparmor" | "label", _) => LabelOptions::default().set(text).map(|()| Security::Label(text.to_owned())),
        ("systempaths", _) => Err("systempaths is not supported for services".into()),
        _ => Err("expected no-new-privileges, seccomp=unconfined, seccomp=builtin, apparmor=PROFILE or label=OPTION".into()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: ContainerFlags,
    }

    fn change(spec: &ContainerSpec, words: &str) -> Result<ContainerSpec, String> {
        let line = Line::try_parse_from(std::iter::once("x").chain(words.split_whitespace()));
        let mut spec = spec.clone();
        line.map_err(|e| e.to_string())?.flags.apply(&mut spec).map(|()| spec)
    }

    #[test]
    fn what_is_not_named_stays() {
        let first = change(
            &ContainerSpec::default(),
            "--init -t --oom-score-adj -500 --shm-size 1g --log-driver JSON-file --log-opt max-size=10m \
             --log-opt max-file=3 --security-opt no-new-privileges --security-opt seccomp=unconfined --pid host \
             --ipc host --privileged --cap-add sys_nice --cpu-shares 512",
        )
        .unwrap();
        assert!(first.init && first.tty);
        assert_eq!((first.oom_score_adj, first.shm_bytes, first.cpu_shares), (-500, 1 << 30, 512));
        assert_eq!((first.log.name.as_str(), first.log.options.len()), ("json-file", 2));
        let p = &first.privileges;
        assert!(p.no_new_privileges && p.no_seccomp && p.host_pid && p.host_ipc && p.privileged);
        assert_eq!(p.cap_add, ["CAP_SYS_NICE"]);
        assert_eq!(change(&first, ""), Ok(first.clone()));
        let second = change(
            &first,
            "--init=false --tty=false --log-opt max-file=5 --security-opt seccomp=builtin --pid private --privileged=false",
        )
        .unwrap();
        assert!(!second.init && !second.tty && !second.privileges.no_seccomp && !second.privileges.host_pid);
        assert!(second.privileges.host_ipc && second.privileges.no_new_privileges);
        assert_eq!((second.log.name.as_str(), second.log.options["max-file"].as_str()), ("json-file", "5"));
        assert_eq!(change(&second, "--log-driver local").unwrap().log.options.len(), 0);
    }

    #[test]
    fn the_user_namespace_of_the_host_is_chosen_and_given_up() {
        let host = change(&ContainerSpec::default(), "--userns host").unwrap();
        assert_eq!(change(&host, "--init").unwrap().privileges.userns, Userns::Host);
        assert_eq!(change(&host, "--userns default").unwrap().privileges.userns, Userns::Private);
        assert!(change(&host, "--userns auto").unwrap_err().contains("expected host or default"));
    }

    #[test]
    fn profile_and_labels_stay_until_they_are_removed() {
        let words = "--security-opt apparmor=web --security-opt label=type:x_t";
        let first = change(&ContainerSpec::default(), words).unwrap();
        let second = change(&first, "--security-opt apparmor= --security-opt label=level:s0:c1,c2").unwrap();
        assert_eq!(first.privileges.labels.options(), ["apparmor=web", "label=type:x_t"]);
        assert_eq!(second.privileges.labels.options(), ["label=type:x_t", "label=level:s0:c1,c2"]);
    }

    #[test]
    fn refusals_name_what_there_is() {
        for (words, part) in [
            ("--security-opt label=x", "expected label=disable"),
            ("--security-opt seccomp=my.json", "seccomp=unconfined"),
            ("--security-opt x", "expected no-new-privileges"),
            ("--pid container:x", "expected host or private"),
        ] {
            let error = change(&ContainerSpec::default(), words).unwrap_err();
            assert!(error.contains(part), "{words}: {error}");
        }
    }
}
