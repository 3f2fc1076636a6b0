//! Sends the files of an image into a folder of the client: fsutil's protocol, with the node's archive as source.

use std::io::{self, Read};

use bytes::{Buf, Bytes};
use proto::fsutil::types::packet::PacketType;
use proto::fsutil::types::{Packet, Stat};
use proto::moby::filesync::packet::file_send_client::FileSendClient;
use swarm_proto::v1;
use tar::{Entry, EntryType};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};
use v1::build_image_response::Message as Event;

use super::archive::go_mode;
use super::export::mark;
use super::proto;

/// Size of the content in one message, in bytes.
const PIECE_BYTES: usize = 32 << 10;

/// The archive as it arrives from the node, for a thread that may block.
struct Pieces {
    receiver: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.receiver.blocking_recv() {
                Some(piece) => self.current = piece,
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.current.len());
        self.current.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// Sends all files. `position` is that of the output in the request of the client.
pub(super) async fn send_folder(
    client: Channel,
    position: usize,
    mut files: Streaming<v1::BuildImageResponse>,
) -> Result<(), Status> {
    let (packets, outgoing) = mpsc::channel(16);
    let (pieces, receiver) = mpsc::channel(16);
    let (requested, requests) = mpsc::channel(16);
    let mut request = Request::new(ReceiverStream::new(outgoing));
    mark(&mut request, position);
    let load = async move {
        while let Some(event) = files.message().await? {
            if let Some(Event::FileChunk(data)) = event.message
                && pieces.send(data).await.is_err()
            {
                break; // the thread reports the reason
            }
        }
        Ok(())
    };
    let end = packets.clone();
    let pack = async move {
        let pieces = Pieces { receiver, current: Bytes::new() };
        let done = tokio::task::spawn_blocking(move || send_entries(pieces, &packets, requests)).await;
        let done = done.map_err(|_| Status::unavailable("the daemon is shutting down"))?;
        done.map_err(|e| Status::unknown(format!("send the files of the image: {e}")))
    };
    let mut client = FileSendClient::new(client);
    let receive = async move {
        let mut answers = client.diff_copy(request).await?.into_inner();
        while let Some(packet) = answers.message().await? {
            match packet.r#type() {
                // An error means that the thread has ended; it reports the reason.
                PacketType::PacketReq => drop(requested.send(packet.id).await),
                PacketType::PacketFin => {
                    drop(end.send(self::packet(PacketType::PacketFin, 0)).await);
                    break;
                }
                PacketType::PacketErr => {
                    let why = String::from_utf8_lossy(&packet.data).into_owned();
                    return Err(Status::unknown(format!("write the files of the image: {why}")));
                }
                PacketType::PacketStat | PacketType::PacketData => {}
            }
        }
        drop((end, requested));
        while answers.message().await?.is_some() {}
        Ok(())
    };
    tokio::try_join!(load, pack, receive).map(drop)
}

fn packet(kind: PacketType, id: u32) -> Packet {
    Packet { r#type: kind.into(), id, ..Packet::default() }
}

/// Sends each entry, and the content of a file as soon as the client requests it.
fn send_entries(
    pieces: impl Read,
    packets: &mpsc::Sender<Packet>,
    mut requests: mpsc::Receiver<u32>,
) -> io::Result<()> {
    let send =
        |packet| packets.blocking_send(packet).map_err(|_| io::Error::other("the client disconnected"));
    let mut number = 0;
    for entry in tar::Archive::new(pieces).entries()? {
        let mut entry = entry?;
        let stat = stat(&entry)?;
        if stat.path.is_empty() {
            continue; // the folder itself
        }
        send(Packet { stat: Some(stat), ..packet(PacketType::PacketStat, 0) })?;
        if entry.header().entry_type().is_file() {
            if requests.blocking_recv() != Some(number) {
                return Err(io::Error::other("the client requested them out of order"));
            }
            loop {
                let mut data = Vec::new();
                entry.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut data)?;
                let is_end = data.is_empty();
                send(Packet { data, ..packet(PacketType::PacketData, number) })?;
                if is_end {
                    break;
                }
            }
        }
        number += 1;
    }
    send(packet(PacketType::PacketStat, 0))
}

fn stat(entry: &Entry<'_, impl Read>) -> io::Result<Stat> {
    let header = entry.header();
    let kind = header.entry_type();
    let path = entry.path()?.to_string_lossy().into_owned();
    let link = entry.link_name()?.map(|link| link.to_string_lossy().into_owned());
    let device = |number: Option<u32>| i64::from(number.unwrap_or_default());
    let is_device = matches!(kind, EntryType::Char | EntryType::Block);
    Ok(Stat {
        path: swarm_types::image::path_pattern::clean(&path),
        mode: go_mode(header.mode()? & 0o7777, kind),
        size: i64::try_from(entry.size()).unwrap_or(i64::MAX),
        mod_time: i64::try_from(header.mtime()?).unwrap_or(0).saturating_mul(1_000_000_000),
        linkname: link.unwrap_or_default(),
        devmajor: if is_device { device(header.device_major()?) } else { 0 },
        devminor: if is_device { device(header.device_minor()?) } else { 0 },
        ..Stat::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_sent_when_the_client_requests_them() {
        let mut tar = tar::Builder::new(Vec::new());
        for (path, kind, text) in [
            ("./", EntryType::Directory, ""),
            ("d", EntryType::Directory, ""),
            ("d/a", EntryType::Regular, "hello"),
        ] {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(kind);
            header.set_mode(0o755);
            header.set_mtime(7);
            header.set_size(text.len() as u64);
            tar.append_data(&mut header, path, text.as_bytes()).unwrap();
        }
        let archive = tar.into_inner().unwrap();
        let (packets, mut sent) = mpsc::channel(16);
        let (requested, requests) = mpsc::channel(1);
        requested.try_send(1).unwrap();
        send_entries(&archive[..], &packets, requests).unwrap();
        drop(packets);
        let mut seen = Vec::new();
        while let Some(packet) = sent.blocking_recv() {
            let stat = packet.stat.map(|stat| (stat.path, stat.mode, stat.mod_time)).unwrap_or_default();
            seen.push((packet.r#type, stat, packet.id, String::from_utf8(packet.data).unwrap()));
        }
        let none = || (String::new(), 0, 0);
        let expected = [
            (0, ("d".to_owned(), 1 << 31 | 0o755, 7_000_000_000), 0, String::new()),
            (0, ("d/a".to_owned(), 0o755, 7_000_000_000), 0, String::new()),
            (2, none(), 1, "hello".into()),
            (2, none(), 1, String::new()),
            (0, none(), 0, String::new()),
        ];
        assert_eq!(seen, expected);
    }
}
