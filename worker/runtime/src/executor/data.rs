//! Secrets and configs of tasks: kept in memory, and mounted into containers from a ramfs, never from a disk or swap.
//!
//! The files of a task exist as long as it may run, even while no daemon runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use nix::mount::{MsFlags, mount};
use nix::sys::statfs::{FsType, statfs};
use swarm_sys::file::if_exists;
use swarm_types::data::{DataKind, DataObject, DataReference};
use swarm_types::id::DataId;
use swarm_types::task::Task;
use swarm_worker_core::template::{NodeFacts, expand_content};
use swarm_worker_executor::ExecError;
use swarm_worker_shim::config::{FileMount, SecurityLabels};

/// `RAMFS_MAGIC` of linux/magic.h.
const RAMFS: FsType = FsType(0x8584_58f6);

pub(super) struct DataFiles {
    /// Mount point of a ramfs, which is mounted when the first task needs it.
    dir: PathBuf,
    /// SELinux label of all files, because a ramfs has none for single ones; empty: none.
    pub(super) mount_label: String,
    objects: RwLock<BTreeMap<DataId, Arc<DataObject>>>,
}

impl DataFiles {
    pub(super) fn new(dir: PathBuf) -> Self {
        DataFiles { dir, mount_label: String::new(), objects: RwLock::default() }
    }

    pub(super) fn put(&self, data: Vec<Arc<DataObject>>) {
        let mut objects = self.objects.write().unwrap_or_else(PoisonError::into_inner);
        objects.extend(data.into_iter().map(|object| (object.id, object)));
    }

    pub(super) fn drop_data(&self, ids: &[DataId]) {
        let mut objects = self.objects.write().unwrap_or_else(PoisonError::into_inner);
        objects.retain(|id, _| !ids.contains(id));
    }

    /// Writes the secrets and configs of a task into files. `env` are its environment variables, for templates.
    pub(super) fn make(
        &self,
        task: &Task,
        node: &NodeFacts,
        env: &[String],
    ) -> Result<Vec<FileMount>, ExecError> {
        let references = &task.spec.container.data;
        if references.is_empty() {
            return Ok(Vec::new());
        }
        let contents: Vec<Vec<u8>> = references
            .iter()
            .map(|reference| self.content(reference, task, node, env))
            .collect::<Result<_, _>>()?;
        let write = || -> io::Result<Vec<FileMount>> {
            self.mount()?;
            let dir = self.dir.join(task.id.as_str());
            fs::create_dir_all(&dir)?;
            let files = references.iter().zip(&contents).enumerate();
            files
                .map(|(number, (reference, content))| put(&dir.join(number.to_string()), reference, content))
                .collect()
        };
        write().map_err(|e| ExecError::Temporary(format!("write secrets and configs to memory: {e}")))
    }

    fn content(
        &self,
        reference: &DataReference,
        task: &Task,
        node: &NodeFacts,
        env: &[String],
    ) -> Result<Vec<u8>, ExecError> {
        let object = self.get(reference)?;
        let content = &object.spec.content.0;
        if !object.spec.is_template {
            return Ok(content.to_vec());
        }
        let (kind, name) = (reference.kind.as_str(), &reference.name);
        let text = std::str::from_utf8(content)
            .map_err(|_| ExecError::Fatal(format!("{kind} {name} is a template, but is not valid UTF-8")))?;
        let lookup = |function: &str, argument: &str| match function {
            "secret" => self.named(DataKind::Secret, argument, task),
            "config" => self.named(DataKind::Config, argument, task),
            "env" => Some(variable(env, argument)),
            _ => None,
        };
        let expanded = expand_content(text, task, node, &lookup);
        expanded
            .map(|text| text.into_owned().into_bytes())
            .map_err(|e| ExecError::Fatal(format!("{kind} {name}: template: {}", e.without_text())))
    }

    fn get(&self, reference: &DataReference) -> Result<Arc<DataObject>, ExecError> {
        let objects = self.objects.read().unwrap_or_else(PoisonError::into_inner);
        let missing = || {
            let (kind, name) = (reference.kind.as_str(), &reference.name);
            ExecError::Temporary(format!("{kind} {name} is not on this node yet"))
        };
        objects.get(&reference.id).cloned().ok_or_else(missing)
    }

    /// Returns another secret or config of the task, by its target as in Docker, or by its name.
    fn named(&self, kind: DataKind, name: &str, task: &Task) -> Option<String> {
        let is_it = |r: &&DataReference| r.kind == kind && (r.target == name || r.name == name);
        let object = self.get(task.spec.container.data.iter().find(is_it)?).ok()?;
        String::from_utf8(object.spec.content.0.to_vec()).ok()
    }

    /// Creates the directory and mounts a ramfs there, which is never swapped out.
    fn mount(&self) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        if statfs(&self.dir)?.filesystem_type() != RAMFS {
            let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
            let labels =
                SecurityLabels { mount_label: self.mount_label.clone(), ..SecurityLabels::default() };
            let options = labels.with_context("mode=0700");
            mount(Some("ramfs"), &self.dir, Some("ramfs"), flags, Some(options.as_str()))?;
        }
        fs::set_permissions(&self.dir, Permissions::from_mode(0o700))
    }

    /// Removes all files of a task that has ended.
    pub(super) fn remove(&self, task: &str) -> io::Result<()> {
        if_exists(fs::remove_dir_all(self.dir.join(task)))?;
        Ok(())
    }

    /// Removes the files of all tasks but these.
    pub(super) fn keep_only(&self, tasks: &BTreeSet<String>) -> io::Result<()> {
        let Ok(entries) = fs::read_dir(&self.dir) else { return Ok(()) };
        let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| !tasks.contains(name)).try_for_each(|name| self.remove(&name))
    }
}

fn put(path: &Path, reference: &DataReference, content: &[u8]) -> io::Result<FileMount> {
    let mut options = File::options();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(content)?;
    std::os::unix::fs::fchown(&file, Some(reference.uid), Some(reference.gid))?;
    file.set_permissions(Permissions::from_mode(reference.mode))?;
    Ok(FileMount { source: path.into(), target: reference.path(), read_only: true })
}

fn variable(env: &[String], name: &str) -> String {
    let value = env.iter().rev().find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use swarm_types::data::{Content, DataSpec};
    use swarm_types::meta::Annotations;
    use swarm_types::task::TaskSpec;

    use super::*;

    fn object(id: &str, name: &str, content: &[u8], is_template: bool) -> Arc<DataObject> {
        let annotations = Annotations { name: name.into(), ..Annotations::default() };
        let spec = DataSpec { annotations, content: Content::from(content.to_vec()), is_template };
        Arc::new(DataObject { id: id.into(), spec, ..DataObject::default() })
    }

    fn task() -> Task {
        let reference = |id: &str, name: &str| DataReference {
            id: id.into(),
            name: name.into(),
            mode: 0o400,
            uid: 7,
            ..DataReference::default()
        };
        let mut spec = TaskSpec::default();
        spec.container.data = vec![reference("1", "raw"), reference("2", "url")];
        Task { id: "t".into(), slot: 3, spec: Arc::new(spec), ..Task::default() }
    }

    #[test]
    #[ignore = "needs root"]
    fn bytes_arrive_as_they_are_in_memory_only_and_go_with_the_task() {
        let dir = tempfile::tempdir().unwrap();
        let files = DataFiles::new(dir.path().join("secrets"));
        let raw = b"\xef\xbb\xbf\x00\xff\r\nno newline";
        files.put(vec![object("1", "raw", raw, false)]);
        let node = NodeFacts::default();
        let missing = files.make(&task(), &node, &[]).unwrap_err();
        assert_eq!(missing, ExecError::Temporary("secret url is not on this node yet".into()));
        files.put(vec![object("2", "url", b"{{env \"USER\"}}@{{.Task.Slot}}", true)]);
        let made = files.make(&task(), &node, &["USER=app".into()]).unwrap();
        assert_eq!(statfs(&made[0].source).unwrap().filesystem_type(), RAMFS);
        assert_eq!(fs::read(&made[0].source).unwrap(), raw);
        assert_eq!(fs::read_to_string(&made[1].source).unwrap(), "app@3");
        let meta = fs::metadata(&made[0].source).unwrap();
        assert_eq!(meta.permissions().mode() & 0o777, 0o400);
        assert_eq!(made[1].target, "/run/secrets/url");
        files.keep_only(&BTreeSet::from(["t".to_owned()])).unwrap();
        assert!(made[0].source.exists());
        files.remove("t").unwrap();
        assert!(!made[0].source.exists());
        nix::mount::umount(&dir.path().join("secrets")).unwrap();
    }
}
