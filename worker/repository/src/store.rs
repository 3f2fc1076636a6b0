//! [`Store`]: the files of a repository, wherever they are. [`open`] finds the kind of a URL.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;

use crate::folder::Folder;
use crate::s3::S3;
use crate::sftp::Sftp;

/// Part of a file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Part {
    pub(crate) offset: u32,
    pub(crate) length: u32,
}

/// Files by path, such as `data/ab/ab12…`. All errors name the cause, not the file.
pub(crate) trait Store: Send + Sync + 'static {
    /// Returns the URL, without any login.
    fn place(&self) -> String;
    /// Creates the folders of a new repository.
    fn create(&self) -> io::Result<()>;
    /// Lists the files of a folder and of those in it: their names, and their sizes in bytes. Empty if there is no folder.
    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>>;
    /// Returns the size of a file in bytes; none if it does not exist.
    fn size(&self, path: &str) -> io::Result<Option<u64>>;
    /// Reads a file, or a part of it.
    fn read(&self, path: &str, part: Option<Part>) -> io::Result<Bytes>;
    /// Writes a file. After an error there is none, or a complete one.
    fn write(&self, path: &str, data: Bytes) -> io::Result<()>;
    /// Removes a file. Succeeds if there is none.
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Returns the keys of an SFTP server that the login lacks, as lines of a file `known_hosts`.
    fn host_keys(&self) -> io::Result<String> {
        Ok(String::new())
    }
}

/// Name of the login with the known keys of an SFTP server.
pub(crate) const HOST_KEYS: &str = "SSH_KNOWN_HOSTS";

/// Values that open a store, by the names of restic's variables.
pub(crate) type Login = BTreeMap<String, String>;

/// Returns the value of a login without the characters that come with it from files and terminals.
pub(crate) fn value<'a>(login: &'a Login, name: &str) -> Option<&'a str> {
    login.get(name).map(|value| clean(value)).filter(|value| !value.is_empty())
}

/// Removes a byte order mark, white space and quotes around a value.
pub(crate) fn clean(text: &str) -> &str {
    let text = swarm_types::text::file::trim(text);
    let unquoted = ['"', '\''].iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote));
    unquoted.unwrap_or(text).trim()
}

/// Returns the rest of `text` after a prefix, in any letter case.
fn after<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let head = text.get(..prefix.len())?;
    head.eq_ignore_ascii_case(prefix).then(|| &text[prefix.len()..])
}

/// Opens the store of a URL: `s3://HOST/BUCKET/PREFIX`, `s3+http://…` without TLS, `sftp://USER@HOST/PATH`, or a path. Restic's
/// forms of them, such as `s3:https://…`, are the same. Connects to nothing yet.
pub(crate) fn open(url: &str, login: &Login) -> io::Result<Box<dyn Store>> {
    let url = clean(url);
    let starting = |prefixes: &[&str]| prefixes.iter().find_map(|prefix| after(url, prefix));
    if let Some(rest) = starting(&["s3+http://", "s3:http://"]) {
        return Ok(Box::new(S3::new("http", rest, login)?));
    }
    if let Some(rest) = starting(&["s3://", "s3:https://", "s3+https://"]) {
        return Ok(Box::new(S3::new("https", rest, login)?));
    }
    if let Some(rest) = starting(&["sftp://"]) {
        return Ok(Box::new(Sftp::new(rest, login)?));
    }
    let path = starting(&["file://", "local:"]).unwrap_or(url);
    if path.starts_with('/') && !path.trim_matches('/').is_empty() {
        return Ok(Box::new(Folder::new(path)));
    }
    let forms = "s3://HOST/BUCKET/PREFIX, sftp://USER@HOST/PATH or the absolute path of a directory";
    // Other programs have a user and password before the host.
    let shown = url.rsplit_once('@').map_or(url, |(_, rest)| rest);
    Err(io::Error::new(io::ErrorKind::InvalidInput, format!("invalid target {shown:?}: use {forms}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_people_write_them() {
        let login: Login =
            [("AWS_ACCESS_KEY_ID", "\u{feff}key\r\n"), ("AWS_SECRET_ACCESS_KEY", " 'secret' ")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into();
        let place = |url: &str| match open(url, &login) {
            Ok(store) => store.place(),
            Err(e) => format!("error: {e}"),
        };
        let cases = [
            ("/mnt/backup", "/mnt/backup"),
            (" \"/mnt/backup/\" \r\n", "/mnt/backup"),
            ("file:///mnt/backup", "/mnt/backup"),
            ("s3://s3.example.com/bucket/a/b/", "s3://s3.example.com/bucket/a/b"),
            ("S3://s3.example.com/bucket", "s3://s3.example.com/bucket"),
            ("s3:https://s3.example.com/bucket", "s3://s3.example.com/bucket"),
            ("s3+http://127.0.0.1:9000/bucket/x", "s3+http://127.0.0.1:9000/bucket/x"),
            ("sftp://backup@nas:2222/srv/copies", "sftp://backup@nas:2222/srv/copies"),
        ];
        for (url, expected) in cases {
            assert_eq!(place(url), expected, "{url}");
        }
        let bad = ["", "/", "backup", "ftp://host/x", "s3://host", "s3://host/", "sftp://host"];
        for url in bad.into_iter().chain(["sftp://[-oPort=1]/x", "rest:https://me:secret@host/x"]) {
            let refused = place(url);
            assert!(refused.starts_with("error: ") && refused.contains("//"), "{url}: {refused}");
            assert!(!refused.contains("secret"), "{refused}");
        }
        assert_eq!(value(&login, "AWS_ACCESS_KEY_ID"), Some("key"));
        assert_eq!(value(&login, "AWS_SECRET_ACCESS_KEY"), Some("secret"));
        let refused = open("s3://host/bucket", &Login::new()).err().unwrap().to_string();
        assert!(refused.contains("AWS_ACCESS_KEY_ID"), "{refused}");
    }
}
