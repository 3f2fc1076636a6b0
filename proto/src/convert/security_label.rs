//! Conversions of AppArmor profiles and SELinux labels.

use swarm_types::container::security_label::{LabelOptions, Relabel, SecurityLabels, SelinuxOptions};

use crate::v1;

/// Returns no message for the default, so that specs without these options keep their encoding.
pub(super) fn label_options(options: &LabelOptions) -> Option<v1::LabelOptions> {
    let selinux = &options.selinux;
    let relabel = options.relabel.iter().map(|(source, how)| (source.clone(), *how == Relabel::Private));
    (*options != LabelOptions::default()).then(|| v1::LabelOptions {
        apparmor: options.apparmor.clone(),
        selinux_disable: selinux.disable,
        selinux_user: selinux.user.clone(),
        selinux_role: selinux.role.clone(),
        selinux_type: selinux.process_type.clone(),
        selinux_file_type: selinux.file_type.clone(),
        selinux_level: selinux.level.clone(),
        relabel: relabel.collect(),
    })
}

impl From<v1::LabelOptions> for LabelOptions {
    fn from(o: v1::LabelOptions) -> Self {
        let how = |is_private: bool| if is_private { Relabel::Private } else { Relabel::Shared };
        LabelOptions {
            apparmor: o.apparmor,
            selinux: SelinuxOptions {
                disable: o.selinux_disable,
                user: o.selinux_user,
                role: o.selinux_role,
                process_type: o.selinux_type,
                file_type: o.selinux_file_type,
                level: o.selinux_level,
            },
            relabel: o.relabel.into_iter().map(|(source, is_private)| (source, how(is_private))).collect(),
        }
    }
}

impl From<&SecurityLabels> for v1::SecurityLabels {
    fn from(l: &SecurityLabels) -> Self {
        v1::SecurityLabels {
            apparmor_profile: l.apparmor_profile.clone(),
            process_label: l.process_label.clone(),
            mount_label: l.mount_label.clone(),
        }
    }
}

impl From<v1::SecurityLabels> for SecurityLabels {
    fn from(l: v1::SecurityLabels) -> Self {
        SecurityLabels {
            apparmor_profile: l.apparmor_profile,
            process_label: l.process_label,
            mount_label: l.mount_label,
        }
    }
}
