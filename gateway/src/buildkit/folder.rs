//! [`Folder`]: reads a folder of the client with `FileSync/DiffCopy`, the protocol of fsutil.
//!
//! The client lists all files; then it sends the content of those that are requested, several at the same time.

use std::collections::{BTreeMap, VecDeque};

use proto::fsutil::types::packet::PacketType;
use proto::fsutil::types::{Packet, Stat};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::{Ascii, MetadataKey, MetadataMap, MetadataValue};
use tonic::{Code, Request, Status, Streaming};

use super::listing::Listing;
use super::proto;
use super::session::ClientSession;

/// Files of a folder that are wanted, in the syntax of `.dockerignore`. Empty lists select all.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Selection {
    pub(super) exclude: Vec<String>,
    /// Paths that are wanted with all that their links lead to.
    pub(super) follow: Vec<String>,
}

/// A folder of the client whose files are listed.
pub(super) struct Folder {
    listing: Listing,
    requests: mpsc::Sender<Packet>,
    packets: Streaming<Packet>,
    /// Files that were requested and not yet read, by their position in the list.
    open: BTreeMap<u32, OpenFile>,
}

#[derive(Default)]
struct OpenFile {
    pieces: VecDeque<Vec<u8>>,
    /// Remaining bytes of the size in the list. A file that grows ends there.
    left: u64,
    has_ended: bool,
}

impl Folder {
    /// Lists the files of a folder. None if the client has no such folder.
    pub(super) async fn open(
        session: &ClientSession,
        name: &str,
        selection: &Selection,
    ) -> Result<Option<Folder>, Status> {
        let (requests, receiver) = mpsc::channel(64);
        let mut request = Request::new(ReceiverStream::new(receiver));
        let metadata = request.metadata_mut();
        add(metadata, "dir-name", &[name.to_owned()])?;
        add(metadata, "exclude-patterns", &selection.exclude)?;
        add(metadata, "followpaths", &selection.follow)?;
        let packets = match session.files().diff_copy(request).await {
            Ok(answer) => answer.into_inner(),
            Err(e) if e.code() == Code::NotFound => return Ok(None),
            Err(e) => return Err(failed(name, e.message())),
        };
        let mut folder = Folder { listing: Listing::default(), requests, packets, open: BTreeMap::new() };
        loop {
            match folder.packets.message().await {
                Ok(Some(packet)) if packet.r#type() == PacketType::PacketStat => match packet.stat {
                    Some(stat) => folder.listing.add(stat).map_err(|why| failed(name, &why))?,
                    None => return Ok(Some(folder)),
                },
                Ok(Some(packet)) => return Err(failed(name, &reason(&packet))),
                Ok(None) => return Err(failed(name, "the client ended its list early")),
                Err(e) if e.code() == Code::NotFound => return Ok(None),
                Err(e) => return Err(failed(name, e.message())),
            }
        }
    }

    pub(super) fn files(&self) -> &[Stat] {
        self.listing.files()
    }

    /// Number of files that were requested and not yet read.
    pub(super) fn requested(&self) -> usize {
        self.open.len()
    }

    /// Requests the content of a regular file, which may be done once.
    pub(super) async fn request(&mut self, number: u32) -> Result<(), Status> {
        let size = self.files().get(number as usize).map_or(0, |stat| stat.size);
        let left = u64::try_from(size).unwrap_or(0);
        self.open.insert(number, OpenFile { left, ..OpenFile::default() });
        self.send(PacketType::PacketReq, number).await
    }

    /// Returns the next bytes of a requested file; none at its end.
    pub(super) async fn read(&mut self, number: u32) -> Result<Option<Vec<u8>>, Status> {
        loop {
            let Some(file) = self.open.get_mut(&number) else { return Ok(None) };
            if let Some(piece) = file.pieces.pop_front() {
                return Ok(Some(piece));
            }
            if file.has_ended {
                self.open.remove(&number);
                return Ok(None);
            }
            self.receive().await?;
        }
    }

    /// Ends the transfer in both directions.
    pub(super) async fn close(mut self) -> Result<(), Status> {
        self.send(PacketType::PacketFin, 0).await?;
        while let Some(packet) = self.packets.message().await? {
            if packet.r#type() == PacketType::PacketFin {
                break;
            }
        }
        drop(self.requests);
        while self.packets.message().await?.is_some() {}
        Ok(())
    }

    async fn send(&self, kind: PacketType, id: u32) -> Result<(), Status> {
        let packet = Packet { r#type: kind.into(), id, ..Packet::default() };
        self.requests.send(packet).await.map_err(|_| Status::unavailable("the client stopped sending files"))
    }

    async fn receive(&mut self) -> Result<(), Status> {
        let packet = self.packets.message().await?;
        let packet = packet.ok_or_else(|| Status::unavailable("the client ended the file transfer early"))?;
        if packet.r#type() != PacketType::PacketData {
            return Err(Status::unknown(format!("receive files from the client: {}", reason(&packet))));
        }
        let Some(file) = self.open.get_mut(&packet.id) else { return Ok(()) };
        let mut data = packet.data;
        if data.is_empty() {
            file.has_ended = true;
            return Ok(());
        }
        data.truncate(usize::try_from(file.left).unwrap_or(usize::MAX));
        file.left -= data.len() as u64;
        if !data.is_empty() {
            file.pieces.push_back(data);
        }
        Ok(())
    }
}

/// Reads small files of a folder, by path. Those that do not exist or are larger than `max_bytes` are left out.
pub(super) async fn read_files(
    session: &ClientSession,
    folder: &str,
    names: &[String],
    max_bytes: usize,
) -> Result<BTreeMap<String, Vec<u8>>, Status> {
    let selection = Selection { follow: names.to_vec(), ..Selection::default() };
    let Some(mut folder) = Folder::open(session, folder, &selection).await? else {
        return Ok(BTreeMap::new());
    };
    // A name may be a link to another file of the list.
    let files: BTreeMap<String, (u32, Stat)> =
        (0..).zip(folder.files()).map(|(number, stat)| (stat.path.clone(), (number, stat.clone()))).collect();
    let (mut found, mut read) = (BTreeMap::new(), BTreeMap::new());
    for name in names {
        let Some(target) = resolve(&files, name) else { continue };
        let (number, stat) = &files[&target];
        if usize::try_from(stat.size).is_ok_and(|size| size > max_bytes) {
            return Err(Status::unknown(format!("read {name}: it is larger than {} MiB", max_bytes >> 20)));
        }
        if !read.contains_key(&target) {
            folder.request(*number).await?;
            let mut text = Vec::new();
            while let Some(piece) = folder.read(*number).await? {
                text.extend(piece);
            }
            read.insert(target.clone(), text);
        }
        found.insert(name.clone(), read[&target].clone());
    }
    folder.close().await?;
    Ok(found)
}

/// Follows the links of a name to a regular file.
fn resolve(files: &BTreeMap<String, (u32, Stat)>, name: &str) -> Option<String> {
    let mut path = swarm_types::image::path_pattern::clean(name);
    for _ in 0..40 {
        let (_, stat) = files.get(&path)?;
        match super::archive::kind(stat) {
            super::archive::Kind::File => return Some(path),
            super::archive::Kind::Symlink => {
                let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
                let folder = if stat.linkname.starts_with('/') { "" } else { folder };
                path = swarm_types::image::path_pattern::clean(&format!("{folder}/{}", stat.linkname));
            }
            super::archive::Kind::HardLink => path.clone_from(&stat.linkname),
            _ => return None,
        }
    }
    None
}

fn failed(folder: &str, why: &str) -> Status {
    Status::unknown(format!("read the client's directory {folder}: {why}"))
}

/// Returns the text of an error packet.
fn reason(packet: &Packet) -> String {
    match packet.r#type() {
        PacketType::PacketErr => String::from_utf8_lossy(&packet.data).into_owned(),
        other => format!("unexpected message {}", other.as_str_name()),
    }
}

/// Adds the values of a key. All of them are encoded as in a query as soon as one has other characters than ASCII.
fn add(metadata: &mut MetadataMap, key: &'static str, values: &[String]) -> Result<(), Status> {
    let is_plain = |value: &String| value.bytes().all(|b| (b' '..=b'~').contains(&b));
    let is_encoded = !values.iter().all(is_plain);
    let malformed = |_| Status::internal("a character is left that metadata cannot have");
    for value in values {
        let value: String = match is_encoded {
            true => form_urlencoded::byte_serialize(value.as_bytes()).collect(),
            false => value.clone(),
        };
        metadata.append(key, MetadataValue::try_from(value).map_err(malformed)?);
    }
    if is_encoded {
        let key = MetadataKey::<Ascii>::from_bytes(format!("{key}-encoded").as_bytes());
        metadata.append(key.map_err(|_| Status::internal("invalid key"))?, MetadataValue::from_static("1"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_with_other_letters_are_encoded() {
        let mut metadata = MetadataMap::new();
        add(&mut metadata, "dir-name", &["context".into()]).unwrap();
        add(&mut metadata, "exclude-patterns", &["a b".into(), "ä".into()]).unwrap();
        let all = |key: &str| {
            metadata.get_all(key).iter().map(|v| v.to_str().unwrap().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(all("exclude-patterns"), ["a+b", "%C3%A4"]);
        assert_eq!((all("exclude-patterns-encoded").len(), all("dir-name-encoded").len()), (1, 0));
    }

    #[test]
    fn links_lead_to_files() {
        let file = |path: &str, link: &str, mode: u32| {
            let stat = Stat { path: path.into(), linkname: link.into(), mode, ..Stat::default() };
            (path.to_owned(), (0, stat))
        };
        let link = 1 << 27;
        let files =
            [file("a/Dockerfile", "../b", link), file("b", "", 0o644), file("loop", "loop", link)].into();
        assert_eq!(resolve(&files, "./a/Dockerfile").as_deref(), Some("b"));
        assert_eq!((resolve(&files, "loop"), resolve(&files, "none")), (None, None));
    }
}
