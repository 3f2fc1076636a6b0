//! Paths on the machine that loads the file, processed as texts.

use super::{Context, Value};
use crate::node::{Kind, Node, quoted};

/// The directory of a file that has none.
pub(crate) const NO_FOLDER: &str = "-";

/// A path. A relative one refers to the directory of the file that contains it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostPath(pub String);

impl Value for HostPath {
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        resolve(node, context);
    }
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self> {
        String::read(node, context).map(HostPath)
    }
    fn write(&self) -> Option<Node> {
        self.0.write()
    }
    fn identity(node: &Node) -> Option<String> {
        String::identity(node)
    }
}

/// Makes a path absolute.
pub(crate) fn resolve(node: &mut Node, context: &mut Context<'_>) {
    if node.is_null() {
        return;
    }
    let Kind::Scalar { text, .. } = &mut node.kind else { return context.refuse(node, "a path") };
    if is_windows(text) {
        let text = format!("{} is a Windows path, but nodes run Linux: use `/`", quoted(text));
        context.error(node.at, text);
        node.kind = Kind::Invalid;
        return;
    }
    if context.folder == NO_FOLDER && !text.starts_with('/') {
        let text = format!(
            "{} is a relative path, and this file has no directory: use a volume, a config with `content`, an `external` \
             secret, `environment`, or an absolute path on the nodes",
            quoted(text)
        );
        context.error(node.at, text);
        node.kind = Kind::Invalid;
        return;
    }
    if !context.keeps_paths {
        *text = join(&context.folder, text, context.home.as_deref());
    }
}

/// Returns the message for a file that another one names.
pub(crate) fn unreadable(path: &str, error: &std::io::Error) -> String {
    let is_missing = error.kind() == std::io::ErrorKind::NotFound;
    let advice = if is_missing { ": check the path, which is relative to this file's directory" } else { "" };
    format!("cannot read {}: {error}{advice}", path.strip_prefix(&format!("/{NO_FOLDER}/")).unwrap_or(path))
}

/// True for paths of Windows: `C:\data`, `C:/data` or `.\data`.
pub(crate) fn is_windows(path: &str) -> bool {
    let drive = path.strip_prefix(|c: char| c.is_ascii_alphabetic()).and_then(|rest| rest.strip_prefix(':'));
    drive.is_some_and(|rest| rest.starts_with(['\\', '/']))
        || [".\\", "..\\", "\\\\", "~\\"].iter().any(|start| path.starts_with(start))
}

/// Returns the absolute path of `path` in a directory, without `.` and `..`.
pub(crate) fn join(folder: &str, path: &str, home: Option<&str>) -> String {
    let whole = match (path.strip_prefix('~').filter(|rest| rest.is_empty() || rest.starts_with('/')), home) {
        (Some(rest), Some(home)) => format!("{home}{rest}"),
        _ if path.starts_with('/') => path.to_owned(),
        _ => format!("{folder}/{path}"),
    };
    let mut parts: Vec<&str> = Vec::new();
    for part in whole.split('/').filter(|part| !part.is_empty() && *part != ".") {
        match part {
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// Returns the directory of a file.
pub(crate) fn folder_of(path: &str) -> String {
    match path.rsplit_once('/') {
        Some(("", _)) | None => "/".into(),
        Some((folder, _)) => folder.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths() {
        for (path, expected) in [
            ("./x", "/srv/app/x"),
            ("../x/./y/", "/srv/x/y"),
            ("/etc", "/etc"),
            ("~/x", "/home/me/x"),
            ("~x", "/srv/app/~x"),
            ("../../../..", "/"),
        ] {
            assert_eq!(join("/srv/app", path, Some("/home/me")), expected, "{path}");
        }
        assert_eq!(folder_of("/a/b.yml"), "/a");
        assert_eq!(folder_of("/b.yml"), "/");
        assert!(["C:\\x", "c:/x", ".\\x", "\\\\host\\x"].iter().all(|path| is_windows(path)));
        assert!(!["/x", "x", "./x", "a:b"].iter().any(|path| is_windows(path)));
    }
}
