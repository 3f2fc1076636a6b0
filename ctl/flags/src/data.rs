//! Parses `--secret NAME` and `--secret source=NAME,target=FILE,uid=0,gid=0,mode=0400`, and `--config` in the same way:
//! files for tasks.

use swarm_types::data::{DataKind, DataReference};

use super::fields::{self, boolean};

/// Default mode: readable by all users, as in Docker.
const MODE: u32 = 0o444;

/// Parses `--secret`.
pub(crate) fn secret(text: &str) -> Result<DataReference, String> {
    parse(DataKind::Secret, text)
}

/// Parses `--config`.
pub(crate) fn config(text: &str) -> Result<DataReference, String> {
    parse(DataKind::Config, text)
}

fn parse(kind: DataKind, text: &str) -> Result<DataReference, String> {
    let mut found = DataReference { kind, mode: MODE, ..DataReference::default() };
    let parts = fields::split(text)?;
    if let [name] = parts.as_slice()
        && !name.contains('=')
    {
        found.name = name.trim().to_owned();
    } else {
        for part in &parts {
            set(&mut found, part)?;
        }
    }
    match found.name.is_empty() {
        true => Err(format!("missing {} name: specify NAME or source=NAME", kind.as_str())),
        false => Ok(found),
    }
}

fn set(found: &mut DataReference, part: &str) -> Result<(), String> {
    let (key, value) = match part.split_once('=') {
        Some((key, value)) => (key.trim().to_ascii_lowercase(), Some(value)),
        None => (part.trim().to_ascii_lowercase(), None),
    };
    let text = || value.ok_or_else(|| format!("`{key}` needs a value: {key}=…"));
    let number = || {
        let text = text()?;
        text.parse::<u32>()
            .map_err(|_| format!("{key} `{text}` is not a number: user and group names are not supported"))
    };
    match key.as_str() {
        "source" | "src" => found.name = text()?.trim().to_owned(),
        "target" => found.target = text()?.to_owned(),
        "uid" => found.uid = number()?,
        "gid" => found.gid = number()?,
        "mode" => {
            let text = text()?;
            let bits = u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), 8);
            found.mode = bits.map_err(|_| format!("mode `{text}` is not an octal number such as 0440"))?;
        }
        "pinned" => found.is_pinned = boolean(&key, value)?,
        _ => {
            return Err(format!(
                "unexpected key `{key}`: expected one of source, target, uid, gid, mode, pinned"
            ));
        }
    }
    Ok(())
}

/// Removes references by name, then adds new ones. A new one replaces the old one with the same file.
pub(crate) fn change(
    data: &mut Vec<DataReference>,
    kind: DataKind,
    add: &[DataReference],
    remove: &[String],
) {
    data.retain(|old| {
        old.kind != kind
            || !remove.iter().any(|name| old.name.eq_ignore_ascii_case(name) || old.id.as_str() == name)
    });
    let mut replaced = vec![false; data.len()];
    for new in add {
        let mut places = data.iter().zip(&replaced);
        match places.position(|(old, is_new)| !is_new && old.path() == new.path()) {
            Some(at) => (data[at], replaced[at]) = (new.clone(), true),
            // Two new references with the same file are both added, so that the managers refuse them.
            None => {
                data.push(new.clone());
                replaced.push(true);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long() {
        let plain = secret("db").unwrap();
        assert_eq!(
            (plain.name.as_str(), plain.path().as_str(), plain.mode),
            ("db", "/run/secrets/db", 0o444)
        );
        let long = config("source=nginx,target=/etc/nginx.conf,uid=101,gid=102,mode=0440,pinned").unwrap();
        assert_eq!(
            (long.kind, long.name.as_str(), long.path().as_str()),
            (DataKind::Config, "nginx", "/etc/nginx.conf")
        );
        assert_eq!((long.uid, long.gid, long.mode, long.is_pinned), (101, 102, 0o440, true));
        assert_eq!(secret(" src=db, Mode=400").unwrap().mode, 0o400);
    }

    #[test]
    fn refusals() {
        for (text, part) in [
            ("", "missing secret name"),
            ("target=x", "missing secret name"),
            ("source=a,uid=www", "uid `www` is not a number"),
            ("source=a,mode=9", "is not an octal number"),
            ("source=a,colour=red", "unexpected key `colour`"),
            ("a,b", "unexpected key `a`"),
            ("source,target=x", "`source` needs a value"),
        ] {
            let error = secret(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn one_is_swapped_for_another() {
        let mut data = vec![secret("a").unwrap(), secret("b").unwrap(), config("a").unwrap()];
        data[0].id = "id1".into();
        change(&mut data, DataKind::Secret, &[secret("source=a2,target=a").unwrap()], &["B".into()]);
        let names: Vec<_> = data.iter().map(|data| (data.name.as_str(), data.path())).collect();
        assert_eq!(names, [("a2", "/run/secrets/a".to_owned()), ("a", "/a".to_owned())]);
        let mut none = Vec::new();
        change(&mut none, DataKind::Secret, &[secret("a").unwrap(), secret("a").unwrap()], &[]);
        assert_eq!(none.len(), 2, "left to the check of the whole spec, which refuses them");
    }
}
