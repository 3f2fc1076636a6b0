//! [`Mount`]: a mount for a step, in addition to the files of the image (`RUN --mount`).

use swarm_types::text::size;

/// Parsed value of `--mount`, such as `type=cache,target=/root/.cache`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Mount {
    pub kind: MountKind,
    pub target: String,
    pub source: String,
    /// Stage or image with the source; empty for the build context.
    pub from: String,
    /// ID of a cache or secret.
    pub id: String,
    /// Environment variable for the content of a secret.
    pub env: String,
    pub read_only: Option<bool>,
    /// True if the step fails without the secret or SSH agent.
    pub is_required: bool,
    /// True if only one step at a time may use the cache.
    pub is_locked: bool,
    pub mode: Option<u32>,
    pub uid: u32,
    pub gid: u32,
    pub size_bytes: u64,
}

/// Type of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MountKind {
    #[default]
    Bind,
    Cache,
    Tmpfs,
    Secret,
    Ssh,
}

impl Mount {
    /// Parses the value of `--mount`.
    ///
    /// # Errors
    /// If a key or value is unknown, or the target is missing.
    pub fn parse(text: &str) -> Result<Mount, String> {
        let mut mount = Mount::default();
        for field in text.split(',').map(str::trim).filter(|field| !field.is_empty()) {
            let (key, value) = field.split_once('=').map_or((field, None), |(key, value)| (key, Some(value)));
            mount.set(&key.to_ascii_lowercase(), value).map_err(|why| format!("--mount={text}: {why}"))?;
        }
        let needs_target = matches!(mount.kind, MountKind::Bind | MountKind::Cache | MountKind::Tmpfs);
        if needs_target && mount.target.is_empty() {
            return Err(format!("--mount={text}: target is missing"));
        }
        Ok(mount)
    }

    fn set(&mut self, key: &str, value: Option<&str>) -> Result<(), String> {
        let flag = value.is_none_or(|value| !matches!(value, "false" | "0"));
        match key {
            "readonly" | "ro" => self.read_only = Some(flag),
            "readwrite" | "rw" => self.read_only = Some(!flag),
            "required" => self.is_required = flag,
            _ => return self.set_value(key, value.ok_or_else(|| format!("{key} needs a value"))?),
        }
        Ok(())
    }

    fn set_value(&mut self, key: &str, value: &str) -> Result<(), String> {
        let number =
            |radix| u32::from_str_radix(value, radix).map_err(|_| format!("{key}={value} is not a number"));
        match key {
            "type" => {
                self.kind = match value {
                    "bind" => MountKind::Bind,
                    "cache" => MountKind::Cache,
                    "tmpfs" => MountKind::Tmpfs,
                    "secret" => MountKind::Secret,
                    "ssh" => MountKind::Ssh,
                    _ => return Err(format!("unsupported mount type {value}")),
                };
            }
            "target" | "dst" | "destination" => value.clone_into(&mut self.target),
            "source" | "src" => value.clone_into(&mut self.source),
            "from" => value.clone_into(&mut self.from),
            "id" => value.clone_into(&mut self.id),
            "env" => value.clone_into(&mut self.env),
            "sharing" => match value {
                "shared" => self.is_locked = false,
                "locked" | "private" => self.is_locked = true,
                _ => return Err(format!("unsupported sharing {value}")),
            },
            "mode" => self.mode = Some(number(8)?),
            "uid" => self.uid = number(10)?,
            "gid" => self.gid = number(10)?,
            "size" => {
                self.size_bytes =
                    size::parse(value).map_err(|_| format!("{key}={value} is not a valid size"))?
            }
            _ => return Err(format!("unexpected key {key}")),
        }
        Ok(())
    }
}
