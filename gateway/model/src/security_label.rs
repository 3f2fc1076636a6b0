//! `Privileges.AppArmor` and `Privileges.SELinuxContext` of services in Docker's API.

use serde::Deserialize;
use serde_json::{Map, Value, json};
use swarm_types::container::security_label::{LabelOptions, SelinuxOptions, UNCONFINED};

use crate::request::{Refused, keep};

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct AppArmorField {
    mode: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct SelinuxField {
    disable: bool,
    user: String,
    role: String,
    r#type: String,
    level: String,
}

/// Converts the fields of a request.
pub(crate) fn read(
    apparmor: Option<AppArmorField>,
    selinux: Option<SelinuxField>,
) -> Result<LabelOptions, Refused> {
    let apparmor = match apparmor.unwrap_or_default().mode.as_str() {
        "" | "default" => String::new(),
        "disabled" => UNCONFINED.to_owned(),
        other => {
            let why = format!("Privileges.AppArmor.Mode: invalid mode `{other}`: use default or disabled");
            return Err(Refused::Invalid(why));
        }
    };
    let SelinuxField { disable, user, role, r#type: process_type, level } = selinux.unwrap_or_default();
    let selinux = SelinuxOptions { disable, user, role, process_type, file_type: String::new(), level };
    Ok(LabelOptions { apparmor, selinux, ..LabelOptions::default() })
}

/// Adds the options to `Privileges`. `Profile`, `FileType` and `Relabel` are additional fields, which requests cannot set.
pub(crate) fn show(privileges: &mut Map<String, Value>, options: &LabelOptions) {
    if options.has_profile() {
        privileges.insert("AppArmor".into(), json!({"Mode": "default", "Profile": options.apparmor}));
    } else if options.apparmor == UNCONFINED {
        privileges.insert("AppArmor".into(), json!({"Mode": "disabled"}));
    }
    let selinux = &options.selinux;
    if *selinux != SelinuxOptions::default() {
        let mut context = json!({
            "Disable": selinux.disable, "User": selinux.user, "Role": selinux.role, "Type": selinux.process_type,
            "Level": selinux.level,
        });
        if !selinux.file_type.is_empty() {
            context["FileType"] = selinux.file_type.as_str().into();
        }
        privileges.insert("SELinuxContext".into(), context);
    }
    if !options.relabel.is_empty() {
        let all = options.relabel.iter().map(|(source, how)| (source.clone(), Value::from(how.as_str())));
        privileges.insert("Relabel".into(), Value::Object(all.collect()));
    }
}

/// Restores the stored options that the client did not change, or cannot send.
pub(crate) fn keep_unchanged(sent: &mut LabelOptions, shown: &LabelOptions, stored: &LabelOptions) {
    keep(&mut sent.apparmor, &shown.apparmor, &stored.apparmor);
    keep(&mut sent.selinux, &shown.selinux, &stored.selinux);
    sent.relabel.clone_from(&stored.relabel);
}

#[cfg(test)]
mod tests {
    use swarm_types::container::security_label::Relabel;

    use super::*;

    fn sent(privileges: &Value) -> Result<LabelOptions, Refused> {
        let apparmor = serde_json::from_value(privileges["AppArmor"].clone()).unwrap();
        read(apparmor, serde_json::from_value(privileges["SELinuxContext"].clone()).unwrap())
    }

    #[test]
    fn the_fields_of_docker_are_read() {
        let both =
            json!({"AppArmor": {"Mode": "disabled"}, "SELinuxContext": {"Type": "x_t", "Level": "s0"}});
        assert_eq!(
            sent(&both).unwrap().options(),
            ["apparmor=unconfined", "label=type:x_t", "label=level:s0"]
        );
        assert_eq!(sent(&json!({"AppArmor": {"Mode": "default"}})), Ok(LabelOptions::default()));
        assert!(sent(&json!({"AppArmor": {"Mode": "mine"}})).is_err());
    }

    #[test]
    fn an_update_keeps_what_docker_has_no_field_for() {
        let mut stored = LabelOptions::default();
        for option in ["apparmor=web", "label=filetype:x_t"] {
            stored.set(option).unwrap();
        }
        stored.relabel.insert("/srv".into(), Relabel::Private);
        let mut privileges = Map::new();
        show(&mut privileges, &stored);
        let shown = sent(&Value::Object(privileges)).unwrap();
        let mut same = shown.clone();
        keep_unchanged(&mut same, &shown, &stored);
        assert_eq!(same, stored);
        let mut changed = sent(&json!({"AppArmor": {"Mode": "disabled"}})).unwrap();
        keep_unchanged(&mut changed, &shown, &stored);
        assert_eq!(changed.options(), ["apparmor=unconfined", "label=filetype:x_t"]);
    }
}
