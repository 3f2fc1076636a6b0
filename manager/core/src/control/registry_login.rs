//! Registry logins: secrets that nodes get to pull the image of a task.
//!
//! Reads:   secrets.
//! Writes:  the secrets with the logins of registries and repositories: creation, new versions.
//! Never:   mounts one into a container, unless a service requests it.
//! Start:   [`put`], [`find`].

use std::collections::BTreeSet;

use swarm_types::data::{Content, DataKind, DataObject, DataSpec};
use swarm_types::hash::fnv;
use swarm_types::image::name::{HUB, ImageName, OFFICIAL, login_host};
use swarm_types::meta::{Annotations, Labels};

use super::{Denied, data};
use crate::context::Context;
use crate::store::{Draft, View};

/// Label with the registry that a secret is the login for.
pub const LABEL: &str = "swarm.registry";
/// Label with the repository that a secret is the login for, as `HOST/PATH`. Earlier releases ignore such a secret.
pub const REPOSITORY_LABEL: &str = "swarm.repository";
/// Maximum length of a secret's name.
const NAME_MAX: usize = 64;

/// User of a registry. The password is secret, and never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    pub username: String,
    pub password: String,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("username", &self.username).finish_non_exhaustive()
    }
}

/// Stores the login for the repository of an image, replacing an earlier one. Repositories without their own use that of the
/// registry, which is the first one stored: only a new password of its user replaces it, or a login without an image, as older
/// clients send it. Such a login is also the new password of its user in all repositories of the registry.
///
/// # Errors
/// Fails if the user name is empty or contains a colon, or the secret is denied.
pub fn put(
    draft: &mut Draft,
    registry: &str,
    image: &str,
    login: &Login,
    ctx: &mut Context<'_>,
) -> Result<(), Denied> {
    if login.username.is_empty() || login.username.contains(':') {
        return Err(Denied::Precondition(format!(
            "the user name for registry {registry} is empty or contains a colon"
        )));
    }
    let registry = login_host(registry);
    let own = repository(image);
    let is_of_other_user = read(draft, LABEL, registry).is_some_and(|known| known.username != login.username);
    if own.is_none() || !is_of_other_user {
        store(draft, (LABEL, registry), registry, login, ctx)?;
    }
    let Some(own) = own else {
        for repository in repositories_of_user(draft, registry, &login.username) {
            store(draft, (REPOSITORY_LABEL, &repository), &repository, login, ctx)?;
        }
        return Ok(());
    };
    // `a/b` and `a-b` need different names.
    let name = format!("{own}-{:08x}", fnv(own.as_bytes()) >> 32);
    store(draft, (REPOSITORY_LABEL, &own), &name, login, ctx)
}

/// Returns the repositories of a registry whose own login has this user name.
fn repositories_of_user(view: &View, registry: &str, username: &str) -> BTreeSet<String> {
    view.data()
        .filter_map(|data| data.spec.annotations.labels.get(REPOSITORY_LABEL))
        .filter(|scope| scope.split('/').next() == Some(registry))
        .filter(|scope| read(view, REPOSITORY_LABEL, scope).is_some_and(|known| known.username == username))
        .cloned()
        .collect()
}

fn store(
    draft: &mut Draft,
    (label, scope): (&str, &str),
    name: &str,
    login: &Login,
    ctx: &mut Context<'_>,
) -> Result<(), Denied> {
    let content = Content::from(format!("{}:{}", login.username, login.password).into_bytes());
    let known = secret(draft, label, scope).map(|secret| (secret.id, secret.spec.annotations.labels.clone()));
    if let Some((id, known)) = known {
        return data::update(draft, &id, Some(content), known, ctx).map(drop);
    }
    let labels: Labels = [(label.to_owned(), scope.to_owned())].into();
    let annotations = Annotations { name: secret_name("registry-login-", name), labels };
    let spec = DataSpec { annotations, content, is_template: false };
    data::create(draft, DataKind::Secret, spec, ctx).map(drop)
}

/// Returns the login for an image: that of its repository, or else that of its registry.
pub fn find(view: &View, image: &str) -> Option<Login> {
    let repository = repository(image)?;
    read(view, REPOSITORY_LABEL, &repository).or_else(|| read(view, LABEL, repository.split('/').next()?))
}

/// Returns the repository of an image as `HOST/PATH`, the same for all its spellings.
fn repository(image: &str) -> Option<String> {
    let name = ImageName::parse(image).ok()?;
    let registry = login_host(name.registry());
    let path = name.path.strip_prefix(OFFICIAL).filter(|_| registry == HUB).unwrap_or(name.path);
    Some(format!("{registry}/{path}"))
}

fn read(view: &View, label: &str, scope: &str) -> Option<Login> {
    let text = std::str::from_utf8(&secret(view, label, scope)?.spec.content.0).ok()?;
    let (username, password) = text.split_once(':')?;
    Some(Login { username: username.into(), password: password.into() })
}

fn secret<'a>(view: &'a View, label: &str, scope: &str) -> Option<&'a DataObject> {
    let is_it = |data: &&DataObject| {
        let labels = &data.spec.annotations.labels;
        data.kind == DataKind::Secret
            && !data.is_superseded
            && labels.get(label).is_some_and(|of| of == scope)
    };
    view.data().map(|data| &**data).find(is_it)
}

/// Returns the name of the secret that belongs to a host, such as `registry-login-reg.example.com-5000`: without colons,
/// and not too long.
pub(crate) fn secret_name(prefix: &str, host: &str) -> String {
    let word = |c: char| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' };
    let name: String = prefix.chars().chain(host.chars().map(word)).collect();
    if name.len() <= NAME_MAX && name.ends_with(|c: char| c.is_ascii_alphanumeric()) {
        return name;
    }
    let cut: String = name.chars().take(NAME_MAX - 17).collect();
    format!("{cut}-{:016x}", fnv(host.as_bytes()))
}

#[cfg(test)]
mod tests {
    use swarm_types::id::{IdSource, Seed};
    use swarm_types::time::Timestamp;

    use super::*;

    fn login(password: &str) -> Login {
        Login { username: "bob".into(), password: password.into() }
    }

    #[test]
    fn the_newest_login_of_a_registry_counts() {
        let mut draft = Draft::new(View::default(), Timestamp(1000));
        let (now, mut ids) = (draft.now(), IdSource::new(Seed(1)));
        let logins = [
            ("reg.lab:5000", "old:1"),
            ("docker.io", "hub"),
            ("reg.lab:5000", "new:2"),
            ("[fd00::1]:5000", "six"),
        ];
        for (registry, password) in logins {
            put(&mut draft, registry, "", &login(password), &mut Context { now, ids: &mut ids }).unwrap();
        }
        let found = |image: &str| find(&draft, image).map(|login| login.password);
        assert_eq!(found("reg.lab:5000/team/web:1").as_deref(), Some("new:2"));
        assert_eq!(found("nginx").as_deref(), Some("hub"));
        assert_eq!(found("index.docker.io/bob/app").as_deref(), Some("hub"));
        assert_eq!(found("[fd00::1]:5000/web").as_deref(), Some("six"));
        assert_eq!(found("reg.lab/team/web"), None, "another port is another registry");
    }

    #[test]
    fn a_repository_keeps_the_login_that_was_given_for_it() {
        let mut draft = Draft::new(View::default(), Timestamp(1000));
        let (now, mut ids) = (draft.now(), IdSource::new(Seed(1)));
        let logins = [
            ("", "stored", "0"),
            ("reg.lab/shop/web:1", "ci", "1"),
            ("reg.lab/shop-web:1", "ci", "2"),
            ("reg.lab/blog:1", "blog", "3"),
            ("reg.lab/blog:2", "blog", "4"),
        ];
        for (image, user, password) in logins {
            let login = Login { username: user.into(), password: password.into() };
            put(&mut draft, "reg.lab", image, &login, &mut Context { now, ids: &mut ids }).unwrap();
        }
        let found = |path: &str| find(&draft, &format!("reg.lab/{path}")).unwrap().password;
        assert_eq!(["older", "shop/web:9", "shop-web", "blog:1"].map(found), ["0", "1", "2", "4"]);
        assert_eq!(repository("index.docker.io/library/nginx:1"), repository("nginx"));
    }

    #[test]
    fn an_older_client_changes_the_password_of_its_user_in_all_repositories() {
        let mut draft = Draft::new(View::default(), Timestamp(1000));
        let (now, mut ids) = (draft.now(), IdSource::new(Seed(1)));
        let logins = [
            ("reg.lab", "reg.lab/shop:1", "ci", "expired"),
            ("reg.lab", "reg.lab/blog:1", "blog", "own"),
            ("other.lab", "other.lab/shop:1", "ci", "elsewhere"),
            ("reg.lab", "", "ci", "new"),
        ];
        for (registry, image, user, password) in logins {
            let login = Login { username: user.into(), password: password.into() };
            put(&mut draft, registry, image, &login, &mut Context { now, ids: &mut ids }).unwrap();
        }
        let found = |image: &str| find(&draft, image).unwrap().password;
        assert_eq!(
            ["reg.lab/shop", "reg.lab/blog", "other.lab/shop"].map(found),
            ["new", "own", "elsewhere"]
        );
    }

    #[test]
    fn long_hosts_have_names_too() {
        let name = |host: &str| secret_name("registry-login-", host);
        let long = format!("{}.example.com:5000", "a".repeat(60));
        for registry in [long.as_str(), "reg.lab:5000", "[fd00::1]"] {
            swarm_types::valid::data_name(DataKind::Secret, &name(registry)).unwrap();
        }
        assert_ne!(name(&long), name(&format!("{long}1")));
        assert!(!format!("{:?}", login("hunter2")).contains("hunter2"));
    }
}
