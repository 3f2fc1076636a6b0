//! Security options of `docker run` (`--security-opt`).

use swarm_types::container::security_label::LabelOptions;

use crate::request::{Refused, invalid};

/// Parsed security options.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Security {
    pub(super) no_new_privileges: bool,
    pub(super) no_seccomp: bool,
    /// System call filter as JSON, which the client has read from a file.
    pub(super) seccomp_profile: String,
    pub(super) labels: LabelOptions,
    /// Messages about options without effect.
    pub(super) warnings: Vec<String>,
}

impl Security {
    /// Parses options in the format `NAME=VALUE`. The last value of an option applies.
    pub(super) fn read(options: &[String]) -> Result<Security, Refused> {
        let mut all = Security::default();
        for option in options {
            let (name, value) = option.split_once(['=', ':']).unwrap_or((option, ""));
            match (name, value) {
                ("no-new-privileges", "" | "true" | "1") => all.no_new_privileges = true,
                ("no-new-privileges", "false" | "0") => all.no_new_privileges = false,
                ("seccomp", "unconfined" | "builtin") => {
                    (all.no_seccomp, all.seccomp_profile) = (value == "unconfined", String::new());
                }
                ("seccomp", profile) if profile.trim_start().starts_with('{') => {
                    (all.no_seccomp, all.seccomp_profile) = (false, profile.to_owned());
                }
                ("seccomp", _) => {
                    return invalid(
                        "security option seccomp: send the content of the profile (JSON), unconfined or builtin",
                    );
                }
                _ if LabelOptions::is_option(option) => {
                    // Docker accepts any value on a host without SELinux.
                    if let Err(why) = all.labels.set(option) {
                        all.warnings.push(format!("security option {option} has no effect: {why}."));
                    }
                }
                _ => return invalid(format!("invalid --security-opt: \"{option}\"")),
            }
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(options: &[&str]) -> Result<Security, Refused> {
        Security::read(&options.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn options_mean_what_they_say() {
        let is_on = |options: &[&str]| read(options).map(|all| (all.no_new_privileges, all.no_seccomp));
        assert_eq!(is_on(&["no-new-privileges"]), Ok((true, false)));
        assert_eq!(is_on(&["no-new-privileges:false", "seccomp:unconfined"]), Ok((false, true)));
        assert_eq!(is_on(&["apparmor=unconfined", "label=disable", "seccomp=builtin"]), Ok((false, false)));
        assert_eq!(read(&["label=type:x_t"]).unwrap().labels.selinux.process_type, "x_t");
        assert_eq!(read(&["label=nested"]).unwrap().warnings.len(), 1);
    }

    #[test]
    fn the_last_filter_applies() {
        let profile = "{\"defaultAction\":\"SCMP_ACT_ALLOW\"}";
        let all = read(&["seccomp=unconfined", &format!("seccomp={profile}")]).unwrap();
        assert_eq!((all.no_seccomp, all.seccomp_profile.as_str()), (false, profile));
        let all = read(&[&format!("seccomp={profile}"), "seccomp=unconfined"]).unwrap();
        assert_eq!((all.no_seccomp, all.seccomp_profile.as_str()), (true, ""));
    }

    #[test]
    fn what_would_not_confine_is_refused() {
        for option in ["seccomp=/etc/profile.json", "color=red"] {
            let why = read(&[option]).unwrap_err().to_string();
            assert!(why.contains(option.split('=').next().unwrap()), "{why}");
        }
        assert_eq!(read(&["apparmor=mine"]).unwrap().labels.apparmor, "mine");
    }
}
