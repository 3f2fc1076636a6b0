//! Resolves names of users and groups with the files of an image.

use std::path::Path;

use swarm_worker_image::view::View;

/// Returns the UID and GID for `user[:group]`, names or numbers. Without a group, the GID is the number of the user
/// (the Dockerfile reference).
pub(super) fn find(view: &View, text: &str) -> Result<(u32, u32), String> {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let uid = id(view, user, "/etc/passwd", "user")?;
    let gid = if group.is_empty() { uid } else { id(view, group, "/etc/group", "group")? };
    Ok((uid, gid))
}

fn id(view: &View, name: &str, file: &str, what: &str) -> Result<u32, String> {
    if let Ok(number) = name.parse() {
        return Ok(number);
    }
    let missing = || format!("unable to find {what} {name}: there is no such entry in {file} of the image");
    let text = view.read(file).map_err(|e| format!("read {file} of the image: {e}"))?.ok_or_else(missing)?;
    let text = String::from_utf8_lossy(&text);
    let mut lines = text.lines().map(|line| line.split(':'));
    let found = lines.find_map(|mut fields| {
        let is_it = fields.next() == Some(name);
        fields.nth(1).filter(|_| is_it)?.parse().ok()
    });
    found.ok_or_else(missing)
}

/// Returns the path and its parents without the root, shortest first.
pub(super) fn ancestors(path: &Path) -> Vec<&Path> {
    let mut all: Vec<&Path> = path.ancestors().filter(|path| !path.as_os_str().is_empty()).collect();
    all.reverse();
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_the_image() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("etc")).unwrap();
        std::fs::write(dir.path().join("etc/passwd"), "root:x:0:0::/:\napp:x:1001:1002::/:\n").unwrap();
        std::fs::write(dir.path().join("etc/group"), "root:x:0:\nweb:x:33:app\n").unwrap();
        let view = View::of_dir(dir.path().into());
        assert_eq!(find(&view, "app"), Ok((1001, 1001)));
        assert_eq!(find(&view, "app:web"), Ok((1001, 33)));
        assert_eq!(find(&view, "5:6"), Ok((5, 6)));
        assert!(find(&view, "bob").unwrap_err().contains("unable to find user bob"));
        assert_eq!(ancestors(Path::new("a/b")), [Path::new("a"), Path::new("a/b")]);
    }
}
