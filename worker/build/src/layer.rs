//! [`LayerWriter`]: writes the archive of a layer, identical for the same files (OCI image-spec v1 `layer.md`).

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use sha2::{Digest as _, Sha256};
use swarm_sys::walk::{Entry, Walk, is_gone, open_plain};
use swarm_worker_image::Digest;
use swarm_worker_image::view::{is_opaque, is_whiteout};
use tar::{Builder, EntryType, Header};

use super::gzip::Gzip;
use super::mode::Mode;

/// A finished layer.
#[derive(Debug)]
pub(super) struct Written {
    /// Digest of the uncompressed archive.
    pub(super) diff_id: Digest,
    /// Digest of the compressed file.
    pub(super) blob: Digest,
    /// True if the layer has no entries.
    pub(super) is_empty: bool,
}

/// Writer that also computes the SHA-256 digest of its output.
struct Summed<W> {
    to: W,
    sum: Sha256,
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        let n = self.to.write(buf)?;
        self.sum.update(&buf[..n]);
        Ok(n)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

type Packed = Gzip<Summed<BufWriter<File>>>;

pub(super) struct LayerWriter {
    tar: Builder<Summed<Packed>>,
    /// Latest modification time of a file, in seconds since 1970; later ones are replaced by it.
    latest: Option<u64>,
    entries: u64,
}

/// Owner and permissions that replace those of a file.
#[derive(Debug, Clone, Default)]
pub(super) struct Dress {
    pub(super) owner: Option<(u32, u32)>,
    pub(super) mode: Option<Mode>,
}

impl LayerWriter {
    pub(super) fn create(file: &Path, latest: Option<u64>) -> io::Result<LayerWriter> {
        let file =
            Summed { to: BufWriter::with_capacity(256 << 10, File::create(file)?), sum: Sha256::new() };
        let mut tar = Builder::new(Summed { to: Gzip::new(file), sum: Sha256::new() });
        tar.sparse(false);
        Ok(LayerWriter { tar, latest, entries: 0 })
    }

    pub(super) fn finish(self) -> io::Result<Written> {
        let is_empty = self.entries == 0;
        let Summed { to: packed, sum } = self.tar.into_inner()?;
        let mut file = packed.finish()?;
        file.flush()?;
        Ok(Written { diff_id: Digest::from_hasher(sum), blob: Digest::from_hasher(file.sum), is_empty })
    }

    /// Adds the file, directory, link or device at `real` as `name`. Sockets are left out, as no image contains them.
    pub(super) fn put(
        &mut self,
        name: &Path,
        real: &Path,
        about: &Metadata,
        dress: &Dress,
    ) -> io::Result<()> {
        let kind = about.file_type();
        if kind.is_socket() {
            return Ok(());
        }
        // Opened before anything is written: a running container may have replaced the file, which fails here.
        let file = if kind.is_file() { Some(open_plain(real)?) } else { None };
        let link = if kind.is_symlink() { fs::read_link(real)? } else { PathBuf::new() };
        let mut header = self.header(about, dress);
        self.attributes(real, kind.is_symlink())?;
        self.entries += 1;
        if kind.is_symlink() {
            header.set_entry_type(EntryType::Symlink);
            return self.tar.append_link(&mut header, name, link);
        }
        if let Some(file) = file {
            // The header contains the length, but the content may change meanwhile.
            let length = file.metadata()?.len();
            header.set_size(length);
            return self.tar.append_data(
                &mut header,
                name,
                file.take(length).chain(io::repeat(0)).take(length),
            );
        }
        header.set_entry_type(match kind {
            kind if kind.is_dir() => EntryType::Directory,
            kind if kind.is_char_device() => EntryType::Char,
            kind if kind.is_block_device() => EntryType::Block,
            _ => EntryType::Fifo,
        });
        if kind.is_char_device() || kind.is_block_device() {
            header.set_device_major(number(libc::major(about.rdev()).into()))?;
            header.set_device_minor(number(libc::minor(about.rdev()).into()))?;
        }
        self.tar.append_data(&mut header, name, io::empty())
    }

    /// Adds another name of a file that is in the archive already.
    pub(super) fn put_link(
        &mut self,
        name: &Path,
        first: &Path,
        about: &Metadata,
        dress: &Dress,
    ) -> io::Result<()> {
        let mut header = self.header(about, dress);
        header.set_entry_type(EntryType::Link);
        self.entries += 1;
        self.tar.append_link(&mut header, name, first)
    }

    /// Adds a directory that exists neither in the image nor on the disk.
    pub(super) fn make_dir(&mut self, name: &Path, (uid, gid): (u32, u32), mtime: u64) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Directory);
        header.set_mode(0o755);
        header.set_uid(uid.into());
        header.set_gid(gid.into());
        header.set_mtime(self.clamp(mtime));
        header.set_size(0);
        self.entries += 1;
        self.tar.append_data(&mut header, name, io::empty())
    }

    /// Adds all changes of a container: the upper directory of its overlay, except for paths for which `leaves_out`
    /// returns true. The container may run: files that it deletes meanwhile are left out.
    pub(super) fn put_changes(&mut self, upper: &Path, leaves_out: &dyn Fn(&Path) -> bool) -> io::Result<()> {
        let mut links: BTreeMap<u64, PathBuf> = BTreeMap::new();
        for entry in Walk::new(upper)? {
            let Entry { path, real, about } = entry?;
            if leaves_out(&path) {
                continue;
            }
            if is_whiteout(&about) {
                let mut hidden = b".wh.".to_vec();
                hidden.extend_from_slice(path.file_name().unwrap_or_default().as_bytes());
                self.mark(&path.with_file_name(std::ffi::OsStr::from_bytes(&hidden)))?;
                continue;
            }
            let has_names = about.is_file() && about.nlink() > 1;
            if has_names && let Some(first) = links.get(&about.ino()) {
                self.put_link(&path, first, &about, &Dress::default())?;
                continue;
            }
            refuse_references(&real, &path)?;
            match self.put(&path, &real, &about, &Dress::default()) {
                Err(e) if is_gone(&e) => continue,
                done => done?,
            }
            if has_names {
                links.insert(about.ino(), path.clone());
            }
            if about.is_dir() && is_opaque(&real)? {
                self.mark(&path.join(".wh..wh..opq"))?;
            }
        }
        Ok(())
    }

    /// Adds an empty file whose name is a whiteout (`layer.md`).
    fn mark(&mut self, name: &Path) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(0o600);
        header.set_size(0);
        header.set_mtime(0);
        self.entries += 1;
        self.tar.append_data(&mut header, name, io::empty())
    }

    fn header(&self, about: &Metadata, dress: &Dress) -> Header {
        let mut header = Header::new_gnu();
        let (uid, gid) = dress.owner.unwrap_or((about.uid(), about.gid()));
        header.set_uid(uid.into());
        header.set_gid(gid.into());
        let mode = about.mode() & 0o7777;
        let given = dress.mode.as_ref().filter(|_| !about.is_symlink());
        header.set_mode(given.map_or(mode, |given| given.of(mode, about.is_dir())));
        header.set_mtime(self.clamp(u64::try_from(about.mtime()).unwrap_or(0)));
        header.set_size(0);
        header
    }

    fn clamp(&self, mtime: u64) -> u64 {
        self.latest.map_or(mtime, |latest| mtime.min(latest))
    }

    /// Adds the extended attributes of a file, such as its capabilities, ahead of its entry.
    fn attributes(&mut self, real: &Path, is_link: bool) -> io::Result<()> {
        if is_link {
            return Ok(());
        }
        let names = match xattr::list(real) {
            Err(e) if e.raw_os_error() == Some(libc::ENOTSUP) => return Ok(()),
            names => names?,
        };
        let mut all: Vec<(String, Vec<u8>)> = Vec::new();
        for name in names {
            let Some(text) = name.to_str().filter(|n| n.starts_with("user.") || *n == "security.capability")
            else {
                continue;
            };
            if let Some(value) = xattr::get(real, &name)? {
                all.push((format!("SCHILY.xattr.{text}"), value));
            }
        }
        all.sort();
        self.tar.append_pax_extensions(all.iter().map(|(name, value)| (name.as_str(), value.as_slice())))
    }
}

/// Fails if the kernel has stored a change as a reference to another layer, instead of a copy: some kernels do so for a
/// renamed directory or a file whose mode has changed. The content cannot be read from the upper directory then.
fn refuse_references(real: &Path, path: &Path) -> io::Result<()> {
    for name in ["trusted.overlay.redirect", "trusted.overlay.metacopy"] {
        if xattr::get(real, name).is_ok_and(|value| value.is_some()) {
            return Err(io::Error::other(format!(
                "the kernel stores changes to {} as references ({name}); build with the overlay module \
                 options redirect_dir=N and metacopy=N",
                path.display()
            )));
        }
    }
    Ok(())
}

fn number(n: u64) -> u32 {
    u32::try_from(n).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The container may run while it is committed.
    #[test]
    fn what_was_a_file_a_moment_ago_is_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("secret"), "of the host").unwrap();
        fs::write(at("file"), "of the container").unwrap();
        let about = fs::symlink_metadata(at("file")).unwrap();
        let mut layer = LayerWriter::create(&at("layer"), None).unwrap();
        layer.put(Path::new("kept"), &at("file"), &about, &Dress::default()).unwrap();
        fs::remove_file(at("file")).unwrap();
        std::os::unix::fs::symlink("secret", at("file")).unwrap();
        let swapped = layer.put(Path::new("file"), &at("file"), &about, &Dress::default());
        assert!(is_gone(&swapped.unwrap_err()));
        layer.finish().unwrap();
        let mut archive =
            tar::Archive::new(flate2::read::MultiGzDecoder::new(File::open(at("layer")).unwrap()));
        let names = archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().into_owned());
        assert_eq!(names.collect::<Vec<_>>(), [Path::new("kept")]);
    }
}
