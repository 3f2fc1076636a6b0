//! [`SideFolder`]: a folder beside those of a repository, whose files restic ignores. No password is needed for it.

use bytes::Bytes;

use crate::error::RepositoryError;
use crate::repository::{Access, UNFINISHED};
use crate::store::{self, Store};

/// Folder with files of any kind.
pub struct SideFolder {
    store: Box<dyn Store>,
    name: String,
}

impl SideFolder {
    /// Returns the folder `name`. Connects to nothing yet.
    ///
    /// # Errors
    /// If the URL or the login is incomplete.
    pub fn new(access: &Access, name: &str) -> Result<SideFolder, RepositoryError> {
        let store = store::open(&access.url, &access.login);
        let store = store.map_err(|e| RepositoryError::Permanent(format!("open the target: {e}")))?;
        Ok(SideFolder { store, name: name.to_owned() })
    }

    /// Returns the URL of the place.
    pub fn place(&self) -> String {
        self.store.place()
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.name)
    }

    fn error(&self, what: &str, name: &str) -> impl Fn(std::io::Error) -> RepositoryError {
        let what = format!("{what} {} at {}", self.path(name), self.store.place());
        move |e| RepositoryError::of_store(&what, &e)
    }

    /// Returns the names of the files, and their sizes in bytes.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub fn list(&self) -> Result<Vec<(String, u64)>, RepositoryError> {
        let mut files = self.store.list(&self.name).map_err(self.error("list", ""))?;
        files.retain(|(name, _)| !name.contains(UNFINISHED));
        Ok(files)
    }

    /// Reads a file.
    ///
    /// # Errors
    /// If there is none, or the target fails.
    pub fn read(&self, name: &str) -> Result<Bytes, RepositoryError> {
        self.store.read(&self.path(name), None).map_err(self.error("read", name))
    }

    /// Writes a file, and reads it back.
    ///
    /// # Errors
    /// If the target fails, has no repository, as when a disk is not mounted, or has other data than was written.
    pub fn write(&self, name: &str, data: &Bytes) -> Result<(), RepositoryError> {
        let error = self.error("write", name);
        if self.store.size("config").map_err(&error)?.is_none() {
            let place = self.store.place();
            return Err(RepositoryError::Permanent(format!(
                "write {name} at {place}: the repository no longer exists: set the target again to create it"
            )));
        }
        for (name, _) in self.store.list(&self.name).map_err(&error)? {
            // Of a process that was killed.
            if name.contains(UNFINISHED) {
                self.remove(&name)?;
            }
        }
        self.store.write(&self.path(name), data.clone()).map_err(&error)?;
        match self.read(name)? == *data {
            true => Ok(()),
            false => Err(RepositoryError::Permanent(format!(
                "write {} at {}: it was accepted, but reads back differently: use another target until this \
                 one is repaired",
                self.path(name),
                self.store.place()
            ))),
        }
    }

    /// Removes a file. Succeeds if there is none.
    ///
    /// # Errors
    /// If the target fails.
    pub fn remove(&self, name: &str) -> Result<(), RepositoryError> {
        self.store.remove(&self.path(name)).map_err(self.error("remove", name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{PASSWORD, files, repository};

    #[test]
    fn files_are_beside_a_repository() {
        let dir = tempfile::tempdir().unwrap();
        let url = dir.path().join("place").display().to_string();
        let folder = SideFolder::new(&Access { url, ..Access::default() }, "cluster").unwrap();
        let data = Bytes::from_static(b"state");
        let refused = folder.write("a", &data).unwrap_err().to_string();
        assert!(refused.contains("the repository no longer exists"), "{refused}");
        assert!(!dir.path().join("place").exists(), "a missing disk is not replaced by a folder");
        repository(&dir.path().join("place"));
        std::fs::create_dir(dir.path().join("place/cluster")).unwrap();
        std::fs::write(dir.path().join("place/cluster/a-tmp-7"), "half").unwrap();
        assert_eq!(folder.list().unwrap(), []);
        folder.write("a", &data).unwrap();
        assert_eq!((folder.list().unwrap(), folder.read("a").unwrap()), (vec![("a".into(), 5)], data));
        assert_eq!(files(&dir.path().join("place/cluster")).len(), 1);
        folder.remove("a").unwrap();
        folder.remove("a").unwrap();
        assert!(folder.read("a").is_err());
    }

    #[test]
    #[ignore = "needs restic"]
    fn restic_ignores_the_folder() {
        let dir = tempfile::tempdir().unwrap();
        repository(dir.path());
        let access = Access { url: dir.path().display().to_string(), ..Access::default() };
        SideFolder::new(&access, "cluster").unwrap().write("a", &Bytes::from_static(b"state")).unwrap();
        for action in [&["check"][..], &["prune"]] {
            let mut restic = std::process::Command::new("restic");
            restic.arg("--no-cache").arg("-r").arg(dir.path()).args(action).env("RESTIC_PASSWORD", PASSWORD);
            let output = restic.output().unwrap();
            assert!(output.status.success(), "{action:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
        assert!(dir.path().join("cluster/a").exists());
    }
}
