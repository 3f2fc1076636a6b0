//! Parses `--mount type=volume,source=data,target=/data`, `type=bind,source=/srv,target=/srv,readonly` and
//! `type=tmpfs,target=/tmp,tmpfs-size=64m`.

use swarm_types::container::{Follow, Mount, MountKind, Propagation, VolumeMount};

use super::fields::{self, boolean};
use super::{label, size};

#[derive(Default)]
struct Fields {
    kind: Option<String>,
    source: String,
    target: String,
    read_only: bool,
    propagation: Option<Propagation>,
    recursion: Option<Recursion>,
    make_source: bool,
    follow: Follow,
    size: Option<u64>,
    mode: Option<u32>,
    volume: VolumeMount,
}

/// Values of `bind-recursive`, which controls the mounts below the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Recursion {
    /// Includes these mounts, read-only if the bind mount is.
    Enabled,
    Disabled,
    /// Includes them writable, even if the bind mount is read-only.
    Writable,
    /// Includes them and guarantees that they are read-only, which `Enabled` does here too.
    ReadOnly,
}

/// Parses one mount.
pub(crate) fn parse(text: &str) -> Result<Mount, String> {
    let mut found = Fields::default();
    let parts = fields::split(text).map_err(|e| format!("invalid mount: {e}"))?;
    for part in &parts {
        let (key, value) = match part.split_once('=') {
            Some((key, value)) => (key.trim(), Some(value)),
            None => (part.trim(), None),
        };
        found.set(&key.to_ascii_lowercase(), value).map_err(|e| format!("invalid mount `{text}`: {e}"))?;
    }
    found.finish().map_err(|e| format!("invalid mount `{text}`: {e}"))
}

/// Parses a tmpfs such as `/run:exec,size=64m`.
pub(crate) fn tmpfs(text: &str) -> Result<Mount, String> {
    swarm_types::container::tmpfs::parse(text)
}

fn follow(key: &str, word: &str) -> Result<Follow, String> {
    Follow::parse(word).ok_or_else(|| format!("{key} `{word}` is neither require nor prefer"))
}

impl Fields {
    fn set(&mut self, key: &str, value: Option<&str>) -> Result<(), String> {
        let text = || value.ok_or_else(|| format!("`{key}` needs a value"));
        match key {
            "type" => self.kind = Some(text()?.to_ascii_lowercase()),
            "source" | "src" => self.source = absolute(text()?)?,
            "target" | "dst" | "destination" => self.target = text()?.to_owned(),
            "readonly" | "ro" => self.read_only = boolean(key, value)?,
            "bind-propagation" => {
                let word = text()?;
                let known = Propagation::parse(&word.to_ascii_lowercase());
                self.propagation = Some(known.ok_or_else(|| {
                    format!("invalid bind-propagation `{word}`: expected one of rprivate, private, rshared, shared, rslave, slave")
                })?);
            }
            "bind-nonrecursive" => {
                let recursion = if boolean(key, value)? { Recursion::Disabled } else { Recursion::Enabled };
                self.recursion = Some(recursion);
            }
            "bind-recursive" => {
                self.recursion = Some(match text()? {
                    "enabled" => Recursion::Enabled,
                    "disabled" => Recursion::Disabled,
                    "writable" => Recursion::Writable,
                    "readonly" => Recursion::ReadOnly,
                    other => {
                        return Err(format!(
                            "invalid bind-recursive `{other}`: expected one of enabled, disabled, writable, readonly"
                        ));
                    }
                });
            }
            "bind-create-src" => self.make_source = boolean(key, value)?,
            "bind-follow" => self.follow = follow(key, text()?)?,
            "tmpfs-size" => self.size = Some(size::parse(text()?)?),
            "tmpfs-mode" => {
                let mode = text()?;
                let bits = u32::from_str_radix(mode, 8);
                self.mode = Some(bits.map_err(|_| format!("tmpfs-mode `{mode}` is not an octal number"))?);
            }
            "consistency" => {}
            _ if key.starts_with("volume-") => self.set_volume(key, value)?,
            _ => return Err(format!("unexpected key `{key}`")),
        }
        Ok(())
    }

    fn set_volume(&mut self, key: &str, value: Option<&str>) -> Result<(), String> {
        let text = || value.ok_or_else(|| format!("`{key}` needs a value"));
        let volume = &mut self.volume;
        match key {
            "volume-nocopy" => volume.no_copy = boolean(key, value)?,
            "volume-subpath" => volume.subpath = text()?.to_owned(),
            "volume-driver" => volume.driver = text()?.to_owned(),
            "volume-label" => volume.labels.extend([label::parse(text()?)?]),
            "volume-opt" => {
                let option = text()?.split_once('=');
                let (name, value) = option
                    .ok_or_else(|| "volume-opt: expected NAME=VALUE, e.g. volume-opt=type=nfs".to_owned())?;
                volume.options.insert(name.to_owned(), value.to_owned());
            }
            "volume-follow" => volume.follow = follow(key, text()?)?,
            _ => return Err(format!("unexpected key `{key}`")),
        }
        Ok(())
    }

    fn finish(self) -> Result<Mount, String> {
        if self.target.is_empty() {
            return Err("target is required".into());
        }
        // A mount without a type is a volume, as in Docker.
        let word = self.kind.as_deref().unwrap_or("volume");
        if word != "volume" && self.volume != VolumeMount::default() {
            return Err("options that begin with volume- require type=volume".into());
        }
        let kind = match word {
            "bind" => self.bind()?,
            "tmpfs" => self.tmpfs()?,
            "volume" => self.volume()?,
            "npipe" => return Err("named pipes are for Windows, and tasks run on Linux".into()),
            "cluster" => {
                return Err(
                    "CSI volumes are not supported: use volume-opt=type=nfs for a volume shared by all nodes"
                        .into(),
                );
            }
            other => return Err(format!("invalid type `{other}`: expected volume, bind or tmpfs")),
        };
        Ok(Mount { kind, source: self.source, target: self.target, read_only: self.read_only })
    }

    fn volume(&self) -> Result<MountKind, String> {
        if self.source.starts_with('/') {
            return Err(format!("`{}` is a path, not a volume's name: add type=bind", self.source));
        }
        if self.size.is_some() || self.mode.is_some() {
            return Err("tmpfs-size and tmpfs-mode require type=tmpfs".into());
        }
        self.nothing_of_bind()?;
        Ok(MountKind::Volume(self.volume.clone()))
    }

    fn nothing_of_bind(&self) -> Result<(), String> {
        match self.propagation.is_some()
            || self.recursion.is_some()
            || self.make_source
            || self.follow != Follow::Unset
        {
            true => Err("options that begin with bind- require type=bind".into()),
            false => Ok(()),
        }
    }

    fn bind(&self) -> Result<MountKind, String> {
        if self.source.is_empty() {
            return Err("source is required for a bind".into());
        }
        if self.size.is_some() || self.mode.is_some() {
            return Err("tmpfs-size and tmpfs-mode require type=tmpfs".into());
        }
        let propagation = self.propagation.unwrap_or_default();
        match self.recursion {
            Some(Recursion::Writable | Recursion::ReadOnly) if !self.read_only => {
                return Err(
                    "bind-recursive=writable and readonly require a read-only mount: add readonly".into()
                );
            }
            Some(Recursion::ReadOnly) if propagation != Propagation::RPrivate => {
                return Err("bind-recursive=readonly needs bind-propagation=rprivate, the default".into());
            }
            _ => {}
        }
        Ok(MountKind::Bind {
            propagation,
            recursive: self.recursion != Some(Recursion::Disabled),
            writable_below: self.recursion == Some(Recursion::Writable),
            make_source: self.make_source,
            follow: self.follow,
        })
    }

    fn tmpfs(&self) -> Result<MountKind, String> {
        if !self.source.is_empty() {
            return Err("a tmpfs has no source".into());
        }
        self.nothing_of_bind()?;
        let (size_bytes, mode) = (self.size.unwrap_or(0), self.mode.unwrap_or(0));
        Ok(MountKind::Tmpfs { size_bytes, mode, options: Vec::new() })
    }
}

/// Makes a path that begins with a dot absolute, relative to the current directory, as Docker's client does.
fn absolute(source: &str) -> Result<String, String> {
    if !matches!(source, "." | "..") && !source.starts_with("./") && !source.starts_with("../") {
        return Ok(source.to_owned());
    }
    let current =
        std::env::current_dir().map_err(|e| format!("source `{source}`: get the current directory: {e}"))?;
    let mut path = current.clone();
    for part in source.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(path.pop()),
            name => path.push(name),
        }
    }
    let text = path.into_os_string().into_string();
    text.map_err(|_| format!("source `{source}`: {} is not UTF-8", current.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binds_and_tmpfs() {
        let mount = parse("type=bind,src=/a,dst=/b,readonly,bind-propagation=rslave").unwrap();
        assert_eq!((mount.source.as_str(), mount.target.as_str(), mount.read_only), ("/a", "/b", true));
        let bind = |propagation, recursive, writable_below| MountKind::Bind {
            propagation,
            recursive,
            writable_below,
            make_source: false,
            follow: Follow::Unset,
        };
        assert_eq!(mount.kind, bind(Propagation::RSlave, true, false));
        for (recursion, kind) in [
            ("bind-recursive=enabled", bind(Propagation::RPrivate, true, false)),
            ("bind-recursive=disabled", bind(Propagation::RPrivate, false, false)),
            ("bind-nonrecursive", bind(Propagation::RPrivate, false, false)),
            ("readonly,bind-recursive=writable", bind(Propagation::RPrivate, true, true)),
            ("readonly,bind-recursive=readonly", bind(Propagation::RPrivate, true, false)),
        ] {
            let mount = parse(&format!("type=bind,src=/a,dst=/b,{recursion}")).unwrap();
            assert_eq!(mount.kind, kind, "{recursion}");
        }
        let mount = parse("type=bind,src=/a,dst=/b,bind-create-src").unwrap();
        assert!(matches!(mount.kind, MountKind::Bind { make_source: true, .. }));
        assert!(parse("type=volume,src=a,dst=/b,bind-create-src").is_err());
        let mount = parse(r#"type=bind,"src=/a,b",dst=/c"#).unwrap();
        assert_eq!((mount.source.as_str(), mount.target.as_str()), ("/a,b", "/c"));
        let mount = parse("type=tmpfs,target=/t,tmpfs-size=64m,tmpfs-mode=1770").unwrap();
        assert_eq!(mount.kind, MountKind::Tmpfs { size_bytes: 64 << 20, mode: 0o1770, options: Vec::new() });
    }

    #[test]
    fn volumes() {
        let mount = parse(
            "source=data,target=/data,ro,volume-nocopy,volume-subpath=a/b,volume-driver=local,volume-label=l=1,\
             volume-opt=type=nfs,\"volume-opt=o=addr=10.0.0.1,rw\",volume-opt=device=:/x,volume-follow=require",
        );
        let mount = mount.unwrap();
        assert_eq!((mount.source.as_str(), mount.target.as_str(), mount.read_only), ("data", "/data", true));
        let MountKind::Volume(volume) = mount.kind else { panic!("a volume") };
        assert!(volume.no_copy && volume.follow == Follow::Require);
        assert_eq!((volume.subpath.as_str(), volume.driver.as_str()), ("a/b", "local"));
        assert_eq!((volume.labels["l"].as_str(), volume.options["o"].as_str()), ("1", "addr=10.0.0.1,rw"));
        let anonymous = parse("type=volume,target=/data").unwrap();
        assert_eq!(
            (anonymous.source.as_str(), anonymous.kind),
            ("", MountKind::Volume(VolumeMount::default()))
        );
    }

    #[test]
    fn sources_may_be_relative() {
        let here = std::env::current_dir().unwrap();
        let source = |text: &str| parse(&format!("type=bind,src={text},dst=/b")).unwrap().source;
        assert_eq!(source("."), here.to_str().unwrap());
        assert_eq!(source("./a//b/../c"), here.join("a/c").to_str().unwrap());
        assert_eq!(source("../a"), here.parent().unwrap().join("a").to_str().unwrap());
        assert_eq!((source("/a/./b"), source("a/b")), ("/a/./b".into(), "a/b".into()));
    }

    #[test]
    fn refusals_say_what_would_do() {
        for (text, part) in [
            ("src=/v,dst=/v", "add type=bind"),
            ("src=v,dst=/v,volume-opt=nfs", "expected NAME=VALUE"),
            ("src=v,dst=/v,volume-follow=yes", "neither require nor prefer"),
            ("src=v,dst=/v,volume-size=1", "unexpected key `volume-size`"),
            ("src=v,dst=/v,tmpfs-size=1m", "require type=tmpfs"),
            ("type=bind,src=/a,dst=/b,volume-nocopy", "require type=volume"),
            ("type=cluster,src=a,dst=/b", "CSI volumes are not supported"),
            ("type=bind,src=/a", "target is required"),
            ("type=bind,dst=/a", "source is required"),
            ("type=tmpfs,dst=/a,src=/b", "no source"),
            ("type=bind,src=/a,dst=/b,tmpfs-size=1m", "require type=tmpfs"),
            ("type=bind,src=/a,dst=/b,colour=red", "unexpected key"),
            ("type=bind,src=/a,dst=/b,bind-recursive=writable", "add readonly"),
            ("type=bind,src=/a,dst=/b,bind-recursive=maybe", "one of enabled, disabled, writable, readonly"),
            (
                "type=bind,src=/a,dst=/b,ro,bind-propagation=shared,bind-recursive=readonly",
                "needs bind-propagation=rprivate",
            ),
            ("type=tmpfs,dst=/a,tmpfs-mode=9", "octal"),
            ("type=bind,src=/a,dst=/b,readonly=maybe", "neither true nor false"),
            ("", "unexpected key"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
