//! Files that a build gets from outside: its context, here-documents, downloads, and archives that `ADD` unpacks.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use futures::StreamExt;
use swarm_sys::tree;
use swarm_worker_executor::build::PREVIOUS_FOLDER;
use swarm_worker_image::Digest;
use swarm_worker_image::unpack::{Limits, unpack_files};
use swarm_worker_image::view::View;

use super::BuildError;
use super::copy::{Source, expand};
use crate::dockerfile::HereDoc;

/// Time without data after which a download fails.
const STALL: Duration = Duration::from_secs(60);

/// Directory of a build, removed when this is dropped.
#[derive(Debug)]
pub(super) struct Dir(pub(super) PathBuf);

impl Drop for Dir {
    fn drop(&mut self) {
        drop(tree::remove(&self.0)); // the next start of the daemon removes the rest
    }
}

/// Unpacks the build context from standard input as it arrives. `replaced`: destination for the files of the last
/// context, if some were kept. Blocks.
pub(super) fn context(dir: &Path, replaced: Option<&Path>) -> Result<(), BuildError> {
    unpack_files(io::stdin(), dir, &Limits::default()).map_err(BuildError::Context)?;
    let Some(replaced) = replaced else { return Ok(()) };
    match fs::rename(dir.join(PREVIOUS_FOLDER), replaced) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => {
            Err(BuildError::Refused(format!("replace the last build context: {e}")))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Writes a here-document into a file of the same name.
pub(super) fn here_doc(doc: &HereDoc, content: &str, dir: &Path) -> Result<Vec<Source>, String> {
    let fail = |e: io::Error| format!("write the here-document {}: {e}", doc.name);
    let name = Path::new(&doc.name).file_name().ok_or_else(|| format!("invalid file name {}", doc.name))?;
    fs::write(dir.join(name), content).map_err(fail)?;
    expand(&View::of_dir(dir.to_path_buf()), &name.to_string_lossy(), false)
}

/// Returns the name of a file for its address, in which `%20` stands for a space.
fn file_name(address: &reqwest::Url) -> String {
    let name = percent_encoding::percent_decode_str(address.path()).decode_utf8_lossy();
    match name.rsplit('/').next() {
        None | Some("" | "." | "..") => "index.html".to_owned(),
        Some(last) => last.replace('\0', ""),
    }
}

/// Returns the modification time that the server reports for a file.
fn modified(answer: &reqwest::Response) -> Option<SystemTime> {
    let text = answer.headers().get(reqwest::header::LAST_MODIFIED)?.to_str().ok()?;
    httpdate::parse_http_date(text).ok()
}

/// Downloads a file into `dir`, and returns its path.
pub(super) async fn download(url: &str, checksum: &str, dir: &Path) -> Result<PathBuf, String> {
    let fail = |e: &dyn std::fmt::Display| format!("download {url}: {e}");
    let parsed = reqwest::Url::parse(url).map_err(|e| fail(&e))?;
    let path = dir.join(file_name(&parsed));
    swarm_sys::tls::install_provider();
    let client = reqwest::Client::builder()
        .connect_timeout(STALL)
        .read_timeout(STALL)
        .build()
        .map_err(|e| swarm_worker_image::missing_roots(&e).map_or_else(|| fail(&e), |why| fail(&why)))?;
    let answer = client.get(parsed).send().await.and_then(reqwest::Response::error_for_status);
    let answer = answer.map_err(|e| fail(&e))?;
    let modified = modified(&answer);
    let mut body = answer.bytes_stream();
    let mut file = File::create(&path).map_err(|e| fail(&e))?;
    while let Some(piece) = body.next().await {
        file.write_all(&piece.map_err(|e| fail(&e))?).map_err(|e| fail(&e))?;
    }
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o600)).map_err(|e| fail(&e))?;
    if let Some(at) = modified {
        file.set_modified(at).map_err(|e| fail(&e))?;
    }
    if !checksum.is_empty() {
        let mut sum = digest_io::IoWrapper(sha2::Sha256::default());
        io::copy(&mut File::open(&path).map_err(|e| fail(&e))?, &mut sum).map_err(|e| fail(&e))?;
        let actual = Digest::from_hasher(sum.0);
        if actual.as_str() != checksum {
            return Err(fail(&format!("its checksum is {actual}, not {checksum}")));
        }
    }
    Ok(path)
}

/// Unpacks a file for `ADD` if it is an archive. None if it is not.
pub(super) fn archive(file: &Path, dir: &Path) -> Result<Option<View>, String> {
    let fail =
        |e: &dyn std::fmt::Display| format!("unpack {}: {e}", file.file_name().unwrap_or_default().display());
    let mut start = Vec::new();
    File::open(file).and_then(|file| file.take(512).read_to_end(&mut start)).map_err(|e| fail(&e))?;
    let unpack = |reader: &mut (dyn Read + Send)| unpack_files(reader, dir, &Limits::default());
    let program = match start.as_slice() {
        [0xfd, b'7', b'z', b'X', b'Z', ..] => Some("xz"),
        [b'B', b'Z', b'h', ..] => Some("bzip2"),
        _ => None,
    };
    if let Some(program) = program {
        let mut child =
            decompress(program, file).map_err(|e| fail(&format!("run {program} on this node: {e}")))?;
        let mut out = child.stdout.take().ok_or_else(|| fail(&"it has no output"))?;
        let done = unpack(&mut out);
        drop(out);
        let _ended = child.wait();
        return done.map(|()| Some(View::of_dir(dir.to_path_buf()))).map_err(|e| fail(&e));
    }
    if !swarm_worker_image::is_archive(file).map_err(|e| fail(&e))? {
        return Ok(None);
    }
    let mut reader = File::open(file).map_err(|e| fail(&e))?;
    unpack(&mut reader).map_err(|e| fail(&e))?;
    Ok(Some(View::of_dir(dir.to_path_buf())))
}

/// Decompresses a file with the node's own program, as Docker does.
fn decompress(program: &str, file: &Path) -> io::Result<Child> {
    let mut command = Command::new(program);
    command.args(["-d", "-c"]).stdin(File::open(file)?).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_files_come_from_their_address() {
        for (address, name) in [
            ("https://example.com/a/b%20c.txt?x=/y", "b c.txt"),
            ("https://example.com/100%.txt", "100%.txt"),
            ("https://example.com", "index.html"),
            ("https://example.com/a/%2e%2e%2F..", "index.html"),
            ("https://example.com/a%2Fetc%2Fpasswd", "passwd"),
        ] {
            assert_eq!(file_name(&reqwest::Url::parse(address).unwrap()), name, "{address}");
        }
    }
}
