//! Files that the node fetches itself, as a build context or for `ADD`: a Git repository, an archive, or a single file.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use swarm_types::image::path_pattern::clean;
use swarm_worker_image::view::View;

use super::copy::Source;
use super::job::Job;
use super::repository::Repository;
use super::source::{archive, download};
use super::{BuildError, blocking};
use crate::dockerfile::Copy;

/// Build argument with which the main context keeps the folder `.git` of its repository, as in BuildKit.
const KEEPS_HISTORY: &str = "BUILDKIT_CONTEXT_KEEP_GIT_DIR";

/// True for the address of a file or of a repository.
pub(super) fn is_remote(text: &str) -> bool {
    ["https://", "http://", "git://", "github.com/"].iter().any(|start| text.starts_with(start))
}

fn keeps_history(args: &BTreeMap<String, String>) -> bool {
    let value = args.get(KEEPS_HISTORY).map(|value| value.to_ascii_lowercase());
    value.is_some_and(|value| ["1", "t", "true"].contains(&value.as_str()))
}

impl Job {
    /// Fetches a repository, an archive or a file into the directory `to`. Another file than an archive gets the name
    /// `plain`, or has its own.
    pub(super) async fn fetch(
        &self,
        address: &str,
        to: PathBuf,
        plain: Option<&str>,
    ) -> Result<(), BuildError> {
        // Without a Dockerfile in the request, another file than an archive is the Dockerfile.
        let needs_archive = plain.is_some() && self.has_dockerfile();
        let (dir, plain) = (self.folder()?, plain.map(clean));
        if let Some(mut repository) = Repository::parse(address).map_err(BuildError::Refused)? {
            repository.keeps_history |= plain.is_some() && keeps_history(&self.spec.args);
            return blocking(move || repository.fetch(&dir, &to)).await?.map_err(BuildError::Refused);
        }
        let found = download(address, "", &dir).await.map_err(BuildError::Refused)?;
        let address = address.to_owned();
        let kept = blocking(move || {
            let fail = |e| format!("keep {address}: {e}");
            fs::create_dir_all(&to).map_err(fail)?;
            match archive(&found, &to)? {
                Some(_) => Ok(()),
                None if needs_archive => Err(format!("unpack {address}: not an archive")),
                None => {
                    let own = || found.file_name().unwrap_or_default().to_owned();
                    let name = plain.map_or_else(own, Into::into);
                    fs::rename(&found, to.join(name)).map_err(fail)
                }
            }
        });
        kept.await?.map_err(BuildError::Refused)
    }

    /// Fetches a source of `ADD` from the web. None if it is a path.
    pub(super) async fn fetched(&self, source: &str, copy: &Copy) -> Result<Option<Source>, BuildError> {
        // A path may begin with `github.com/`, too.
        if !["https://", "http://", "git://", "ssh://", "git@"].iter().any(|start| source.starts_with(start))
        {
            return Ok(None);
        }
        let dir = self.folder()?;
        let (dir, path) = match Repository::parse(source).map_err(BuildError::Refused)? {
            Some(mut repository) => {
                repository.keeps_history |= copy.keeps_history;
                repository.expect(&copy.checksum);
                let to = dir.with_extension("files");
                let fetched = blocking(move || repository.fetch(&dir, &to).map(|()| to)).await?;
                (fetched.map_err(BuildError::Refused)?, PathBuf::new())
            }
            None => {
                let file = download(source, &copy.checksum, &dir).await.map_err(BuildError::Refused)?;
                (dir, file.file_name().unwrap_or_default().into())
            }
        };
        let name = path.clone().into_os_string();
        Ok(Some(Source { from: View::of_dir(dir), path, name, parent: PathBuf::new(), has_owners: false }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_is_kept_on_request() {
        for (value, is_kept) in [("1", true), ("True", true), ("0", false), ("false", false), ("", false)] {
            let args = [(KEEPS_HISTORY.to_owned(), value.to_owned())].into();
            assert_eq!(keeps_history(&args), is_kept, "{value}");
        }
        assert!(!keeps_history(&BTreeMap::new()));
    }
}
