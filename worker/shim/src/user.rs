//! Resolves the user of the container's first process with the container's own `/etc/passwd` and `/etc/group`.
//!
//! Docker's rules: a number needs no entry, a name does. Without a given group, the primary group from
//! `passwd` applies (0 if there is no entry), and the groups that list the user are added.
//!
//! The user's group is also a supplementary group. Otherwise a program could leave it by changing its group,
//! and bypass file modes that give this group fewer permissions than others.
//!
//! A number is never looked up as a name: the image could define a user with the name `1000` and root's id.

/// A resolved user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// Supplementary groups, including `gid`.
    pub(crate) groups: Vec<u32>,
    pub(crate) home: String,
}

struct PasswdEntry<'a> {
    name: &'a str,
    uid: u32,
    gid: u32,
    home: &'a str,
}

struct GroupEntry<'a> {
    name: &'a str,
    gid: u32,
    /// Names of users, separated by commas.
    members: &'a str,
}

/// Parses the id of a user or group. The highest number is none: setresuid(2) takes it for "unchanged", so the
/// program would run as root.
fn parse_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| *id != u32::MAX)
}

/// Returns the id that a setting contains; `None` if it is a name. `what`: `user` or `group`.
fn given_id(text: &str, what: &str) -> Result<Option<u32>, String> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match parse_id(text) {
        None if is_number => Err(format!("invalid {what} {text}: choose an ID from 0 to {}", u32::MAX - 1)),
        id => Ok(id),
    }
}

fn passwd_entries(passwd: &str) -> impl Iterator<Item = PasswdEntry<'_>> {
    passwd.lines().filter_map(|line| {
        let f: Vec<&str> = line.split(':').take(6).collect();
        let (uid, gid) = (parse_id(f.get(2)?)?, parse_id(f.get(3)?)?);
        Some(PasswdEntry { name: f[0], uid, gid, home: f.get(5).copied().unwrap_or_default() })
    })
}

fn group_entries(group: &str) -> impl Iterator<Item = GroupEntry<'_>> {
    group.lines().filter_map(|line| {
        let f: Vec<&str> = line.split(':').take(4).collect();
        let gid = parse_id(f.get(2)?)?;
        Some(GroupEntry { name: f[0], gid, members: f.get(3).copied().unwrap_or_default() })
    })
}

/// Resolves `user[:group]` and the supplementary groups `extra`.
///
/// # Errors
/// A name without an entry, with Docker's message, or a number that is no id.
pub(crate) fn resolve(spec: &str, extra: &[String], passwd: &str, group: &str) -> Result<User, String> {
    let (user, own_group) = match spec.split_once(':') {
        Some((user, group)) => (user, Some(group).filter(|g| !g.is_empty())),
        None => (spec, None),
    };
    let user = if user.is_empty() { "0" } else { user };
    let number = given_id(user, "user")?;
    let entry = passwd_entries(passwd).find(|e| number.map_or(e.name == user, |uid| e.uid == uid));
    if entry.is_none() && number.is_none() {
        return Err(format!("unable to find user {user}: no matching entries in passwd file"));
    }
    let uid = entry.as_ref().map_or(number.unwrap_or_default(), |e| e.uid);
    let mut groups = Vec::new();
    let gid = match own_group {
        Some(name) => find_group(name, group)?,
        None => {
            if let Some(entry) = &entry {
                let is_user = |member: &str| !member.is_empty() && member == entry.name;
                let listed = group_entries(group).filter(|g| g.members.split(',').any(is_user));
                groups.extend(listed.map(|g| g.gid));
            }
            entry.as_ref().map_or(0, |e| e.gid)
        }
    };
    groups.push(gid);
    for name in extra {
        groups.push(find_group(name, group)?);
    }
    groups.sort_unstable();
    groups.dedup();
    let home = entry.map(|e| e.home).filter(|h| !h.is_empty()).unwrap_or("/").to_owned();
    Ok(User { uid, gid, groups, home })
}

/// Returns the ids of `user[:group]` and of the groups `extra`, and all ids in the two files.
pub fn ids(spec: &str, extra: &[String], passwd: &str, group: &str) -> (Vec<u32>, Vec<u32>) {
    let own = resolve(spec, extra, passwd, group).into_iter();
    let own = own.flat_map(|user| [user.uid].into_iter().chain(user.groups));
    let users = passwd_entries(passwd).flat_map(|entry| [entry.uid, entry.gid]);
    (own.collect(), users.chain(group_entries(group).map(|entry| entry.gid)).collect())
}

fn find_group(name: &str, group: &str) -> Result<u32, String> {
    given_id(name, "group")?
        .or_else(|| group_entries(group).find(|g| g.name == name).map(|g| g.gid))
        .ok_or_else(|| format!("unable to find group {name}: no matching entries in group file"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\n# junk\nweb:x:33:34:w:/srv/web:/bin/sh\nbad:x:y:z\n";
    const GROUP: &str = "root:x:0:\nweb:x:34:\nlogs:x:40:web,other\nadm:x:41:root\n";

    fn get(spec: &str, extra: &[&str]) -> Result<User, String> {
        let extra: Vec<String> = extra.iter().map(|s| (*s).to_owned()).collect();
        resolve(spec, &extra, PASSWD, GROUP)
    }

    #[test]
    fn names_and_numbers_meet_in_the_same_entry() {
        let web = User { uid: 33, gid: 34, groups: vec![34, 40], home: "/srv/web".into() };
        assert_eq!(get("web", &[]), Ok(web.clone()));
        assert_eq!(get("33", &[]), Ok(web));
    }

    #[test]
    fn a_number_needs_no_entry() {
        let nobody = User { uid: 4711, gid: 0, groups: vec![0], home: "/".into() };
        assert_eq!(get("4711", &[]), Ok(nobody));
        assert_eq!(get("4711:4712", &["40"]).map(|u| (u.gid, u.groups)), Ok((4712, vec![40, 4712])));
    }

    #[test]
    fn an_explicit_group_drops_the_listed_ones() {
        assert_eq!(get("web:adm", &["logs"]).map(|u| (u.gid, u.groups)), Ok((41, vec![40, 41])));
        assert_eq!(get(":adm", &[]).map(|u| (u.uid, u.gid)), Ok((0, 41)));
    }

    #[test]
    fn empty_is_root() {
        assert_eq!(get("", &[]).map(|u| (u.uid, u.gid, u.home)), Ok((0, 0, "/root".into())));
    }

    #[test]
    fn unknown_names_are_said_in_dockers_words() {
        assert_eq!(
            get("ghost", &[]),
            Err("unable to find user ghost: no matching entries in passwd file".into())
        );
        assert_eq!(
            get("web:ghosts", &[]),
            Err("unable to find group ghosts: no matching entries in group file".into())
        );
    }

    #[test]
    fn a_number_is_not_looked_up_as_a_name() {
        let (passwd, group) = ("1000:x:0:0::/:\n4294967296:x:0:0::/:\n", "2000:x:0:\n4294967296:x:0:\n");
        let ids = |spec: &str| resolve(spec, &[], passwd, group).map(|u| (u.uid, u.gid));
        assert_eq!(ids("1000:2000"), Ok((1000, 2000)));
        let refusal = ids("4294967296").unwrap_err();
        assert_eq!(refusal, "invalid user 4294967296: choose an ID from 0 to 4294967294");
        assert!(ids("1000:4294967296").unwrap_err().starts_with("invalid group 4294967296"));
    }

    #[test]
    fn the_id_that_changes_nothing_is_refused() {
        let (passwd, group) = ("a:x:4294967295:1::/:\nb:x:1:4294967295::/:\n", "c:x:4294967295:\n");
        for spec in ["4294967295", "+4294967295", "1:4294967295", "a", "b", "1:c"] {
            assert!(resolve(spec, &[], passwd, group).is_err(), "{spec}");
        }
        assert_eq!(get("4294967294", &[]).map(|u| u.uid), Ok(u32::MAX - 1));
    }
}
