//! AppArmor profiles and SELinux labels of containers: Docker's `--security-opt apparmor=…` and `label=…`, `:z` and `:Z`.

use std::collections::BTreeMap;

/// Name of the profile that nodes load into the kernel.
pub const DEFAULT_PROFILE: &str = "swarmd-default";
/// Name of Docker's default profile, which stands for [`DEFAULT_PROFILE`].
pub const DOCKER_PROFILE: &str = "docker-default";
/// AppArmor's name for no profile.
pub const UNCONFINED: &str = "unconfined";
/// Maximum length of a profile's name in bytes.
const MAX_PROFILE: usize = 255;
/// Maximum length of a part of an SELinux label in bytes: a label has to fit into the options of a mount.
const MAX_PART: usize = 100;

/// Profile and labels that a container requests. Nodes without that security module ignore them, as in Docker.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LabelOptions {
    /// Name of the AppArmor profile, or [`UNCONFINED`]; empty: no choice.
    pub apparmor: String,
    /// Changes of the SELinux labels.
    pub selinux: SelinuxOptions,
    /// Mounts whose files get an SELinux label, by their source.
    pub relabel: BTreeMap<String, Relabel>,
}

/// Parts of the SELinux labels that replace those of the node's policy; an empty one replaces nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SelinuxOptions {
    /// True for no labels.
    pub disable: bool,
    /// User of processes and files.
    pub user: String,
    /// Role of processes.
    pub role: String,
    /// Type of processes.
    pub process_type: String,
    /// Type of files.
    pub file_type: String,
    /// Level of processes and files, such as `s0:c1,c2`.
    pub level: String,
}

/// SELinux label for the files of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relabel {
    /// For all containers (`:z`).
    Shared,
    /// For this container only (`:Z`).
    Private,
}

/// Profile and labels with which a container was started; empty: none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SecurityLabels {
    /// Name of the AppArmor profile, or [`UNCONFINED`].
    pub apparmor_profile: String,
    /// SELinux label of the processes.
    pub process_label: String,
    /// SELinux label of the files.
    pub mount_label: String,
}

impl Relabel {
    /// Parses the option of a mount: `z` or `Z`.
    pub fn parse(option: &str) -> Option<Self> {
        match option {
            "z" => Some(Self::Shared),
            "Z" => Some(Self::Private),
            _ => None,
        }
    }

    /// Returns the option of a mount.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Shared => "z",
            Self::Private => "Z",
        }
    }
}

impl SelinuxOptions {
    /// Returns the parts that are set, with their names in `label=NAME:VALUE`.
    fn parts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let parts = [
            ("user", self.user.as_str()),
            ("role", self.role.as_str()),
            ("type", self.process_type.as_str()),
            ("filetype", self.file_type.as_str()),
            ("level", self.level.as_str()),
        ];
        parts.into_iter().filter(|(_, value)| !value.is_empty())
    }

    /// Applies the value of a `label=` option.
    fn set(&mut self, option: &str) -> Result<(), String> {
        match option.split_once(':') {
            None if option.is_empty() => *self = Self::default(),
            None if option == "disable" => self.disable = true,
            Some(("user", value)) => self.user = value.to_owned(),
            Some(("role", value)) => self.role = value.to_owned(),
            Some(("type", value)) => self.process_type = value.to_owned(),
            Some(("filetype", value)) => self.file_type = value.to_owned(),
            Some(("level", value)) => self.level = value.to_owned(),
            _ => {
                return Err(
                    "expected label=disable, or label=user:, role:, type:, filetype: or level: with a value"
                        .into(),
                );
            }
        }
        Ok(())
    }
}

impl LabelOptions {
    /// True if a security option is one for [`LabelOptions::set`].
    pub fn is_option(option: &str) -> bool {
        matches!(split(option), ("apparmor" | "label", _) | ("disable", ""))
    }

    /// Applies a security option. `apparmor=` and `label=` without a value remove earlier choices.
    ///
    /// # Errors
    /// The option is unknown or its value invalid. Nothing is changed then.
    pub fn set(&mut self, option: &str) -> Result<(), String> {
        let mut changed = self.clone();
        match split(option) {
            ("apparmor", profile) => changed.apparmor = profile.to_owned(),
            ("label", value) => changed.selinux.set(value)?,
            ("disable", "") => changed.selinux.disable = true,
            _ => return Err("expected apparmor=PROFILE or label=OPTION".into()),
        }
        changed.check()?;
        *self = changed;
        Ok(())
    }

    /// Checks the values, which nodes write to the kernel and into the options of mounts.
    ///
    /// # Errors
    /// A value is too long, or has a character that separates fields there.
    pub fn check(&self) -> Result<(), String> {
        if self.apparmor.len() > MAX_PROFILE || self.apparmor.contains(char::is_control) {
            return Err(format!("an AppArmor profile name must be one line of at most {MAX_PROFILE} bytes"));
        }
        for (name, value) in self.selinux.parts() {
            let others = if name == "level" { "_.-:," } else { "_.-" };
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || others.contains(c);
            if value.len() > MAX_PART || !value.chars().all(is_allowed) {
                return Err(format!(
                    "the {name} of an SELinux label must have at most {MAX_PART} letters, digits and `{others}`"
                ));
            }
        }
        Ok(())
    }

    /// Returns the choices as security options.
    pub fn options(&self) -> Vec<String> {
        let profile = (!self.apparmor.is_empty()).then(|| format!("apparmor={}", self.apparmor));
        let disable = self.selinux.disable.then(|| "label=disable".to_owned());
        let parts = self.selinux.parts().map(|(name, value)| format!("label={name}:{value}"));
        profile.into_iter().chain(disable).chain(parts).collect()
    }

    /// True if an AppArmor profile is named.
    pub fn has_profile(&self) -> bool {
        !self.apparmor.is_empty() && self.apparmor != UNCONFINED
    }

    /// True if a part of an SELinux label is named.
    pub fn has_label(&self) -> bool {
        !self.selinux.disable && self.selinux.parts().next().is_some()
    }
}

/// Splits a security option into name and value. Docker separates them by `=`, in older files by `:`.
fn split(option: &str) -> (&str, &str) {
    option.split_once(['=', ':']).unwrap_or((option, ""))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::container::ContainerSpec;

    fn read(options: &[&str]) -> Result<LabelOptions, String> {
        let mut all = LabelOptions::default();
        options.iter().try_for_each(|option| all.set(option)).map(|()| all)
    }

    #[test]
    fn both_separators_are_read_and_the_last_value_applies() {
        let all = read(&["apparmor=a", "apparmor:b", "label:level:s0:c1,c2", "label=type:x_t"]).unwrap();
        assert_eq!(all.options(), ["apparmor=b", "label=type:x_t", "label=level:s0:c1,c2"]);
        assert_eq!(read(&["disable"]).unwrap().options(), ["label=disable"]);
        assert_eq!(
            read(&["apparmor=a", "label=disable", "apparmor=", "label="]),
            Ok(LabelOptions::default())
        );
    }

    #[test]
    fn values_cannot_add_fields_or_mount_options() {
        for option in
            ["label=level:s0\",suid", "label=type:a:b", "label=user:a,b", "label=x", "apparmor=a\nb"]
        {
            assert!(read(&[option]).is_err(), "{option}");
        }
    }

    #[test]
    fn only_restrictions_are_kept_from_released_nodes() {
        for option in ["apparmor=web", "label=type:x_t", "apparmor=unconfined", "label=disable"] {
            let mut spec = ContainerSpec::default();
            spec.privileges.labels = read(&[option]).unwrap();
            assert!(!spec.needs_privileges(), "{option}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn shown_options_are_read_back(
            options in prop::collection::vec("(apparmor|label)[=:](disable|user:|level:|filetype:)?[a-c:,=\" ]{0,3}", 0..6)
        ) {
            let mut all = LabelOptions::default();
            for option in &options {
                let before = all.clone();
                prop_assert!(all.set(option).is_ok() || all == before);
            }
            let shown = all.options();
            prop_assert_eq!(read(&shown.iter().map(String::as_str).collect::<Vec<_>>()), Ok(all));
        }
    }
}
