//! [`Repository`]: a Git repository from which a build gets files, fetched with the node's own program as Docker does.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use swarm_sys::tree;
use swarm_types::image::path_pattern::clean;

/// Protocols for repositories, also for those that a repository includes. Others could read files of the node.
const PROTOCOLS: &str = "https:http:git";

/// Address of a repository, and the part of it that is wanted.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Repository {
    url: String,
    /// Branch, tag or commit.
    version: String,
    folder: String,
    /// Starts of the id that the commit must have.
    expected: Vec<String>,
    /// True if the files include the folder `.git`.
    pub(super) keeps_history: bool,
    skips_submodules: bool,
}

impl Repository {
    /// Parses `https://HOST/REPOSITORY.git#VERSION:FOLDER`, the same with a query (`?branch=VERSION&subdir=FOLDER`), or
    /// `github.com/…`. None for the address of a file.
    pub(super) fn parse(text: &str) -> Result<Option<Repository>, String> {
        let (address, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (address, query) = address.split_once('?').unwrap_or((address, ""));
        let url = match address.starts_with("github.com/") {
            true => format!("https://{address}"),
            false => address.to_owned(),
        };
        let is_web = url.starts_with("https://") || url.starts_with("http://");
        if !is_web && !url.starts_with("git://") {
            return Err(format!(
                "build from {text}: only https, http and git URLs are supported: clone it first"
            ));
        }
        if is_web && !url.ends_with(".git") && url == address {
            return Ok(None);
        }
        let (version, folder) = fragment.split_once(':').unwrap_or((fragment, ""));
        let (version, folder) = (version.to_owned(), clean(folder));
        let mut found = Repository { url, version, folder, ..Repository::default() };
        found.read_query(query).map_err(|why| format!("build from {text}: {why}"))?;
        if found.version.is_empty() {
            found.version = found.expected.first().map_or("HEAD", String::as_str).to_owned();
        }
        Ok(Some(found))
    }

    fn read_query(&mut self, query: &str) -> Result<(), String> {
        let whole = format!("{}?{query}", self.url);
        let parsed = reqwest::Url::parse(&whole).map_err(|e| e.to_string())?;
        for (key, value) in parsed.query_pairs().filter(|(key, _)| !key.is_empty()) {
            let is_switch = matches!(&*key, "keep-git-dir" | "submodules");
            if value.is_empty() && !is_switch {
                return Err(format!("{key} has no value"));
            }
            match &*key {
                "ref" => choose(&mut self.version, value.into_owned())?,
                "tag" => choose(&mut self.version, below("refs/tags/", &value))?,
                "branch" => choose(&mut self.version, below("refs/heads/", &value))?,
                "subdir" => choose(&mut self.folder, clean(&value))?,
                "checksum" | "commit" => self.expected.push(value.into_owned()),
                "keep-git-dir" => self.keeps_history = is_on(&key, &value)?,
                "submodules" => self.skips_submodules = !is_on(&key, &value)?,
                _ => {
                    return Err(format!(
                        "unknown option {key}: use ref, branch, tag, commit, subdir, keep-git-dir or \
                         submodules"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Adds the start of the id that the commit must have. Ignores an empty one.
    pub(super) fn expect(&mut self, commit: &str) {
        self.expected.extend((!commit.is_empty()).then(|| commit.to_owned()));
    }

    /// Fetches the files into the new directory `to`. `work`: an empty directory for the repository. Blocks.
    pub(super) fn fetch(&self, work: &Path, to: &Path) -> Result<(), String> {
        let commit = self.check_out(work, PROTOCOLS)?;
        if let Some(expected) = self.expected.iter().find(|expected| !commit.starts_with(expected.as_str())) {
            let Repository { version, url, .. } = self;
            return Err(format!("{version} of {url} is the commit {commit}, not {expected}"));
        }
        if !self.keeps_history {
            let removed = tree::remove(&work.join(".git"));
            removed.map_err(|e| format!("remove the history of {}: {e}", self.url))?;
        }
        move_folder(work, &self.folder, to)
    }

    /// Fetches the version into `dir`. Returns the id of the commit.
    fn check_out(&self, dir: &Path, protocols: &str) -> Result<String, String> {
        let (url, version) = (self.url.as_str(), self.version.as_str());
        let git = |args: &[&str]| {
            let mut command = Command::new("git");
            // No program of a repository or of a user's settings is run.
            command.args(["-c", "core.hooksPath=/dev/null"]).args(args).current_dir(dir).stdin(Stdio::null());
            command.env("GIT_TERMINAL_PROMPT", "0").env("GIT_CONFIG_GLOBAL", "/dev/null");
            command.env("GIT_CONFIG_NOSYSTEM", "1").env("GIT_ALLOW_PROTOCOL", protocols);
            let done = command.output().map_err(|e| {
                format!(
                    "run git on this node: {e}; install it there, or clone {url} and build that directory"
                )
            })?;
            let why = String::from_utf8_lossy(&done.stderr);
            match done.status.success() {
                true => Ok(String::from_utf8_lossy(&done.stdout).trim().to_owned()),
                false => Err(format!(
                    "fetch {version} of {url}: {}",
                    why.trim().lines().next_back().unwrap_or("git failed")
                )),
            }
        };
        git(&["init", "--quiet"])?;
        let found = match git(&["fetch", "--quiet", "--depth=1", "--", url, version]) {
            Ok(_) => "FETCH_HEAD".to_owned(),
            Err(why) if version.starts_with('-') => return Err(why), // no option for the commands below
            // Plain web servers have no parts of a history, and others do not find commits by the start of their id.
            Err(why) => {
                let all =
                    ["+HEAD:refs/remotes/HEAD", "+refs/heads/*:refs/remotes/*", "+refs/tags/*:refs/tags/*"];
                let fetch = [["fetch", "--quiet", "--", url].as_slice(), &all].concat();
                git(&fetch).map_err(|_| why.clone())?;
                let found = match version.strip_prefix("refs/heads/") {
                    Some(branch) => format!("refs/remotes/{branch}"),
                    None if version == "HEAD" => "refs/remotes/HEAD".to_owned(),
                    None => version.to_owned(),
                };
                git(&["rev-parse", "--quiet", "--verify", &format!("{found}^{{commit}}")]).map_err(|_| why)?
            }
        };
        git(&["checkout", "--quiet", "--detach", &found])?;
        if !self.skips_submodules && dir.join(".gitmodules").exists() {
            git(&["submodule", "--quiet", "update", "--init", "--recursive", "--depth=1"])?;
        }
        git(&["rev-parse", "HEAD"])
    }
}

/// Sets a value that the address may name twice, but not differently.
fn choose(value: &mut String, new: String) -> Result<(), String> {
    if !value.is_empty() && *value != new {
        return Err(format!("it specifies both {value} and {new}"));
    }
    *value = new;
    Ok(())
}

/// Returns the full name of a branch or tag.
fn below(start: &str, name: &str) -> String {
    if name.starts_with(start) { name.to_owned() } else { format!("{start}{name}") }
}

fn is_on(key: &str, value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "" | "1" | "t" | "true" => Ok(true),
        "0" | "f" | "false" => Ok(false),
        _ => Err(format!("invalid {key}={value}: must be true or false")),
    }
}

/// Moves a folder of a repository to `to`. Links do not lead out of the repository.
fn move_folder(repository: &Path, folder: &str, to: &Path) -> Result<(), String> {
    let fail = |e: std::io::Error| format!("open the directory {folder:?} of the repository: {e}");
    let root: PathBuf = fs::canonicalize(repository).map_err(fail)?;
    let found = fs::canonicalize(root.join(folder)).map_err(fail)?;
    if !found.starts_with(&root) || !found.is_dir() {
        return Err(format!("{folder:?} is not a directory in the repository"));
    }
    fs::rename(found, to).map_err(fail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repository(url: &str, version: &str, folder: &str) -> Repository {
        let (url, version, folder) = (url.to_owned(), version.to_owned(), folder.to_owned());
        Repository { url, version, folder, ..Repository::default() }
    }

    #[test]
    fn addresses_name_repositories_or_files() {
        let url = "https://example.com/a.git";
        for (text, expected) in [
            ("https://example.com/a.git", Some(repository(url, "HEAD", ""))),
            ("https://example.com/a.git#v1:./docs/", Some(repository(url, "v1", "docs"))),
            ("https://example.com/a.git#:../x", Some(repository(url, "HEAD", "x"))),
            ("github.com/a/b#main", Some(repository("https://github.com/a/b", "main", ""))),
            ("https://example.com/a.tar.gz?x=.git", None),
        ] {
            assert_eq!(Repository::parse(text), Ok(expected), "{text}");
        }
        for bad in ["git@example.com:a/b.git", "file:///etc/a.git", "ext::sh -c x"] {
            assert!(Repository::parse(bad).unwrap_err().contains("clone it first"), "{bad}");
        }
    }

    #[test]
    fn queries_name_versions_and_folders() {
        let url = "https://example.com/a.git";
        for (query, expected) in [
            ("?branch=main&subdir=a%20b", repository(url, "refs/heads/main", "a b")),
            ("?tag=refs/tags/v1", repository(url, "refs/tags/v1", "")),
            ("?ref=v1#v1", repository(url, "v1", "")),
            (
                "?commit=abc&submodules=false&keep-git-dir",
                Repository {
                    expected: vec!["abc".into()],
                    keeps_history: true,
                    skips_submodules: true,
                    ..repository(url, "abc", "")
                },
            ),
        ] {
            assert_eq!(Repository::parse(&format!("{url}{query}")), Ok(Some(expected)), "{query}");
        }
        for (query, why) in [
            ("?branch=a&tag=b", "both refs/heads/a and refs/tags/b"),
            ("?subdir=a#:b", "both b and a"),
            ("?branch=", "no value"),
            ("?submodules=maybe", "must be true or false"),
            ("?depth=1", "unknown option depth"),
        ] {
            let refused = Repository::parse(&format!("{url}{query}")).unwrap_err();
            assert!(refused.contains(why), "{refused}");
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn one_folder_of_one_version_is_fetched() {
        let dir = tempfile::tempdir().unwrap();
        let new = |name: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(&path).unwrap();
            path
        };
        let (origin, copy) = (new("origin"), new("copy"));
        fs::create_dir_all(origin.join("app")).unwrap();
        fs::write(origin.join("app/Dockerfile"), "FROM scratch").unwrap();
        std::os::unix::fs::symlink("/etc", origin.join("out")).unwrap();
        let user = ["-c", "user.name=a", "-c", "user.email=a@example.com"];
        for args in [&["init", "-q", "-b", "main"][..], &["add", "."], &["commit", "-q", "-m", "x"]] {
            let done = Command::new("git").args(user).args(args).current_dir(&origin).status().unwrap();
            assert!(done.success(), "{args:?}");
        }
        let url = format!("file://{}", origin.display());
        let at = |version: &str| repository(&url, version, "");
        let refused = at("main").check_out(&copy, PROTOCOLS).unwrap_err();
        assert!(refused.contains("not allowed"), "{refused}");
        let commit = at("refs/heads/main").check_out(&copy, "file").unwrap();
        // Servers refuse short ids, so all is fetched.
        let other = new("other");
        assert_eq!(at(&commit[..8]).check_out(&other, "file").unwrap(), commit);
        assert!(at("none").check_out(&other, "file").unwrap_err().contains("fetch none of file://"));
        let to = dir.path().join("context");
        assert!(move_folder(&copy, "out", &to).unwrap_err().contains("not a directory in the repository"));
        assert!(move_folder(&copy, "none", &to).is_err());
        move_folder(&copy, "app", &to).unwrap();
        assert!(to.join("Dockerfile").exists());
    }
}
