//! The build context of a [`Job`]: its Dockerfile, its `.dockerignore`, and the named contexts beside it.

use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use swarm_types::image::path_pattern::PathPatterns;
use swarm_types::text::file::{decode, decode_ignore};
use swarm_worker_image::Digest;
use swarm_worker_image::view::View;

use super::copy::expand;
use super::host::Progress;
use super::job::Job;
use super::remote::is_remote;
use super::state::State;
use super::steps::copy_job;
use super::{BuildError, blocking, dockerfile, platform};
use crate::dockerfile::{Dockerfile, Report};

const IGNORE_FILE: &str = ".dockerignore";

/// A named context, which takes the place of an image.
pub(super) enum NamedContext<'a> {
    Image(&'a str),
    Folder(PathBuf),
}

impl Job {
    /// Returns the directory of the build context.
    pub(super) fn context(&self) -> PathBuf {
        self.spec.files.join("context").join(&self.spec.context_folder)
    }

    /// Returns the named context that takes the place of an image, if there is one.
    pub(super) fn named_context(&self, image: &str) -> Option<NamedContext<'_>> {
        let plain = image.strip_suffix(":latest").unwrap_or(image);
        let found = self.spec.contexts.get(image).or_else(|| self.spec.contexts.get(plain))?;
        Some(match found.strip_prefix("folder:") {
            Some(folder) => NamedContext::Folder(self.spec.files.join("context").join(folder)),
            None => NamedContext::Image(found.strip_prefix("docker-image://").unwrap_or(found)),
        })
    }

    /// Returns the path of the Dockerfile in the context.
    pub(super) fn own_file(&self) -> &str {
        if self.spec.file.is_empty() { "Dockerfile" } else { &self.spec.file }
    }

    /// Removes the Dockerfile and `.dockerignore` from the context if the latter names them. Clients of Docker's API
    /// always send both.
    pub(super) fn remove_ignored(&self) -> io::Result<()> {
        let context = View::of_dir(self.context());
        let Some(text) = context.read(IGNORE_FILE)? else { return Ok(()) };
        let ignored =
            PathPatterns::parse(&decode_ignore(&text).map_err(|e| io::Error::other(e.in_file(IGNORE_FILE)))?);
        for name in [IGNORE_FILE, self.own_file()] {
            let path = context.resolve(Path::new(name))?;
            let found = context.find(&path)?.filter(|found| found.about.is_file());
            match found {
                Some(found) if ignored.matches(&path.to_string_lossy()) => fs::remove_file(found.real)?,
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// Parses the Dockerfile of the build context.
    pub(super) fn own_dockerfile(&self) -> Result<Dockerfile, BuildError> {
        dockerfile(&self.own_text()?)
    }

    /// Reads the Dockerfile of the build context.
    pub(super) fn own_text(&self) -> Result<String, BuildError> {
        let name = self.own_file();
        let found = View::of_dir(self.context()).read(name);
        let found = found.map_err(|e| BuildError::Refused(format!("read {name} of the context: {e}")))?;
        let text = found.ok_or_else(|| BuildError::Refused(format!("there is no {name} in the context")))?;
        decode(&text).map_err(|e| BuildError::Refused(e.in_file(name)))
    }

    /// Returns an image without settings, whose files are those of a folder.
    pub(super) async fn base_of_folder(&self, name: &str, folder: PathBuf) -> Result<State, BuildError> {
        let mut state = State::scratch(platform());
        let sources = blocking(move || expand(&View::of_dir(folder), "/", false));
        let job =
            copy_job(View::default(), "/".into(), sources.await?.map_err(BuildError::Refused)?, self.now_s());
        let (layer, _) = self.copied(&state, job).await?;
        let layer = layer.map(|layer| (layer.clone(), self.layer_files(&layer)));
        state.add(&format!("FROM {name}"), &self.created, layer);
        Ok(state)
    }

    /// Fetches the contexts that are on the web, and checks that the folder of each context is among the files of the
    /// build.
    pub(super) async fn fetch_contexts(&mut self) -> Result<(), BuildError> {
        let root = self.spec.files.join("context");
        check_folder(&root, &self.spec.context_folder)?;
        if !self.spec.context_url.is_empty() {
            let fetched = async {
                let (url, file) = (&self.spec.context_url, Some(self.own_file()));
                self.fetch(url, self.context(), file).await.map(|()| ((), false))
            };
            self.timed("[internal] load remote build context", |_| fetched).await?;
        }
        self.fetch_named_contexts().await?;
        let mut folders = self.spec.contexts.values().filter_map(|source| source.strip_prefix("folder:"));
        folders.try_for_each(|folder| check_folder(&root, folder))
    }

    /// Fetches the named contexts that are on the web, which are folders from then on.
    async fn fetch_named_contexts(&mut self) -> Result<(), BuildError> {
        let remote = self.spec.contexts.iter().filter(|(_, source)| is_remote(source));
        let remote: Vec<_> = remote.map(|(name, source)| (name.clone(), source.clone())).collect();
        for (number, (name, address)) in remote.into_iter().enumerate() {
            let folder = format!("remote-{number}");
            check_folder(&self.spec.files.join("context"), &folder)?;
            let to = self.spec.files.join("context").join(&folder);
            let fetched = async { self.fetch(&address, to, None).await.map(|()| ((), false)) };
            self.timed(&format!("[context {name}] {address}"), |_| fetched).await?;
            self.spec.contexts.insert(name, format!("folder:{folder}"));
        }
        Ok(())
    }

    /// Sends a report on the Dockerfile. Its digest takes the place of that of an image.
    pub(super) async fn report(&self, file: &Dockerfile) -> Result<Digest, BuildError> {
        let text = match self.spec.dockerfile.as_str() {
            "" => self.own_text()?,
            text => text.to_owned(),
        };
        let args = self.given_args();
        let report =
            Report { file, text: &text, name: self.own_file(), target: &self.spec.target, args: &args };
        let json = report.json(&self.spec.report)?.to_string();
        let digest = Digest::of(json.as_bytes());
        self.host.tell(0, Progress::Report(json)).await;
        Ok(digest)
    }
}

/// Fails if `folder` could lead out of `root`, which has the files of the client: if it is absolute, or has `..` or a
/// symbolic link in it.
fn check_folder(root: &Path, folder: &str) -> Result<(), BuildError> {
    let mut at = root.to_owned();
    let is_inside = Path::new(folder).components().all(|part| match part {
        Component::CurDir => true,
        Component::Normal(name) => {
            at.push(name);
            !at.is_symlink()
        }
        Component::Prefix(_) | Component::RootDir | Component::ParentDir => false,
    });
    match is_inside {
        true => Ok(()),
        false => Err(BuildError::Refused(format!(
            "use {folder:?} as a context: it must be a directory within the build's files, without symbolic \
             links or `..`"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_of_contexts_are_among_the_files_of_the_build() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("a")).unwrap();
        std::os::unix::fs::symlink("..", dir.path().join("a/link")).unwrap();
        for inside in ["", ".", "a", "./a/new", "remote-0"] {
            assert!(check_folder(dir.path(), inside).is_ok(), "{inside}");
        }
        for outside in ["/", "..", "a/../..", "a/link", "a/link/a"] {
            assert!(check_folder(dir.path(), outside).is_err(), "{outside}");
        }
    }
}
