//! Files get random changes, and each copy is compared with what they were.

use std::fs;
use std::io::Cursor;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_types::id::{IdSource, Seed};

use super::*;
use crate::testing::{PASSWORD, files, user_at};
use crate::{Access, Repository};

const MIB: u64 = 1 << 20;
/// Longest blob of [`noise`], with room for what edits do to its zeros.
const BLOB_MAX: u64 = 2 * MIB;

fn index(offset: u64) -> usize {
    usize::try_from(offset).unwrap()
}

/// Returns random bytes, with a run of zeros after each 256 KiB. Those end a blob, whatever the polynomial of the repository is.
fn noise(random: &mut IdSource, length: u64) -> Vec<u8> {
    let mut data = Vec::new();
    while data.len() < index(length) {
        data.extend([0; 128]);
        let page: Vec<u8> = (0..512).flat_map(|_| random.below(u64::MAX).to_le_bytes()).collect();
        data.extend(page.repeat(64));
    }
    data.truncate(index(length));
    data
}

/// A file at `/db/base/table`, which counts how often it is read whole.
#[derive(Clone)]
struct Table {
    data: Vec<u8>,
    generation: i64,
    reads: Arc<AtomicU64>,
}

struct Counted(Cursor<Vec<u8>>, Arc<AtomicU64>);

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.fetch_add(u64::from(self.0.position() == 0), Ordering::Relaxed);
        self.0.read(buffer)
    }
}

impl ReadSource for Table {
    type Open = Counted;
    type Iter = std::vec::IntoIter<RusticResult<ReadSourceEntry<Counted>>>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }
    fn entries(&self) -> Self::Iter {
        let time = Timestamp::from_second(self.generation).ok();
        let (size, inode) = (self.data.len() as u64, self.generation.unsigned_abs());
        let meta = Metadata { size, inode, mtime: time, ctime: time, ..Metadata::default() };
        let node = Node::new_node(OsStr::new("table"), NodeType::File, meta);
        let open = Some(Counted(Cursor::new(self.data.clone()), Arc::clone(&self.reads)));
        vec![Ok(ReadSourceEntry { path: "/db/base/table".into(), node, open })].into_iter()
    }
}

/// A repository, and the table that is saved into it.
struct Place {
    dir: tempfile::TempDir,
    table: Table,
    /// Bytes that the library has reported.
    reported: Arc<AtomicU64>,
    /// Copies, with the content that they must have.
    copies: Vec<(SnapshotFile, Vec<u8>)>,
}

impl Place {
    fn new(data: Vec<u8>) -> Place {
        let table = Table { data, generation: 0, reads: Arc::default() };
        Place { dir: tempfile::tempdir().unwrap(), table, reported: Arc::default(), copies: Vec::new() }
    }

    fn open(&self) -> Repository {
        let url = self.dir.path().join("copies").display().to_string();
        let (mut user, reported) = (user_at("a", 1_000_000), Arc::clone(&self.reported));
        user.report = Arc::new(move |bytes| {
            reported.fetch_add(bytes, Ordering::Relaxed);
        });
        Repository::open(&Access { url, password: PASSWORD.into(), ..Access::default() }, &user, true)
            .unwrap()
    }

    /// Saves the table, and returns the bytes that were read as parts; none if it was read whole. `adjust` changes its description.
    fn save(
        &mut self,
        writer: &mut Writer,
        ranges: Vec<Range<u64>>,
        adjust: impl FnOnce(&mut ChangedFile, &mut String),
    ) -> Option<u64> {
        let mut earlier = format!("generation={}", self.table.generation);
        self.table.generation += 1;
        let time = Timestamp::from_second(self.table.generation).ok();
        let mut file = ChangedFile {
            path: "/db/base/table".into(),
            data: self.dir.path().join("table"),
            size: self.table.data.len() as u64,
            mtime: time,
            ctime: time,
            old_size: self.copies.last().map_or(0, |(_, data)| data.len() as u64),
            ranges,
        };
        fs::write(&file.data, &self.table.data).unwrap();
        adjust(&mut file, &mut earlier);
        writer.reload().unwrap();
        self.reported.store(0, Ordering::Relaxed);
        let parent = writer.save_changes("/db", &earlier, &[file]).unwrap();
        let read = self.reported.load(Ordering::Relaxed);
        let listed = files(&self.dir.path().join("copies/snapshots")).len();
        assert_eq!(listed, self.copies.len(), "a process that is killed now leaves no copy");
        let mut snapshot = SnapshotFile::default();
        snapshot.tags.add(format!("generation={}", self.table.generation));
        let saved = writer.save(&self.table, "/db", snapshot, parent.as_ref(), Kind::Final).unwrap();
        assert_eq!(saved.summary.as_ref().unwrap().total_bytes_processed, self.table.data.len() as u64);
        self.copies.push((saved, self.table.data.clone()));
        (self.table.reads.swap(0, Ordering::Relaxed) == 0).then_some(read)
    }

    /// Compares the copies from this one on with the table as it was.
    fn compare(&self, first: usize) {
        let reader = self.open().reader().unwrap();
        for (generation, (copy, data)) in self.copies.iter().enumerate().skip(first) {
            let below = |tree: rustic_core::TreeId| reader.folder(&tree).unwrap().remove(0);
            let node = below(below(below(copy.tree).subtree.unwrap()).subtree.unwrap());
            let blobs: Vec<_> =
                node.content.iter().flatten().map(|id| reader.piece(id).unwrap().to_vec()).collect();
            assert!(blobs.concat() == *data, "generation {generation}");
            assert_eq!(node.meta.size, data.len() as u64);
        }
    }
}

/// Overwrites, zeroes, extends or cuts the data, and returns the range that differs.
fn edit(random: &mut IdSource, data: &mut Vec<u8>, kind: u64) -> Range<u64> {
    let (size, length) = (data.len() as u64, 1 + random.below(20_000));
    let start = random.below(size - MIB);
    let range = match kind {
        0 => start..start + length,
        1 => start..start + MIB,
        2 => size..size + length,
        _ => size - 20 * length..size,
    };
    match kind {
        0 | 2 => {
            data.resize(index(size.max(range.end)), 0);
            data[index(range.start)..index(range.end)].copy_from_slice(&noise(random, length));
        }
        1 => data[index(range.start)..index(range.end)].fill(0),
        _ => data.truncate(index(range.start)),
    }
    range
}

#[test]
#[ignore = "needs restic"]
fn copies_have_all_changes_though_only_their_blobs_are_read() {
    let mut random = IdSource::new(Seed(1));
    let mut place = Place::new(noise(&mut random, 10 * MIB));
    let mut writer = place.open().writer().unwrap();
    assert_eq!(place.save(&mut writer, Vec::new(), |_, _| {}), None);
    assert_eq!(place.save(&mut writer, Vec::new(), |_, _| {}), Some(0), "only its times have changed");
    for generation in 0..12 {
        let range = edit(&mut random, &mut place.table.data, generation % 4);
        let most = range.end - range.start + 2 * BLOB_MAX;
        let read = place.save(&mut writer, vec![range], |_, _| {});
        assert!(read.is_some_and(|read| read <= most), "generation {generation}: {read:?}");
    }
    writer.confirm(std::slice::from_ref(&place.copies.last().unwrap().0)).unwrap();
    drop(writer);
    let ids: Vec<String> = place.copies[..2].iter().map(|(copy, _)| copy.id.to_hex().to_string()).collect();
    place.open().remove(&ids).unwrap();
    place.compare(2);
    let mut restic = Command::new("restic");
    restic.arg("--no-cache").arg("-r").arg(place.dir.path().join("copies")).args(["check", "--read-data"]);
    let output = restic.env("RESTIC_PASSWORD", PASSWORD).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_file_is_read_whole_in_doubt() {
    let mut random = IdSource::new(Seed(2));
    let mut place = Place::new(noise(&mut random, 2 * MIB));
    let mut writer = place.open().writer().unwrap();
    place.save(&mut writer, Vec::new(), |_, _| {});
    let data = place.dir.path().join("copies/data");
    let (pack, _) = files(&data).into_iter().max_by_key(|(_, size)| *size).unwrap();
    fs::remove_file(data.join(&pack[..2]).join(&pack)).unwrap();
    let doubts: [fn(&mut ChangedFile, &mut String); 5] = [
        // The target has lost the earlier blobs.
        |_, _| {},
        |_, earlier| *earlier = "generation=other".to_owned(),
        |file, _| file.old_size += 1,
        |file, _| file.path = "/db/renamed/table".into(),
        |file, _| fs::write(&file.data, "too short").unwrap(),
    ];
    for (number, doubt) in doubts.into_iter().enumerate() {
        let range = edit(&mut random, &mut place.table.data, 0);
        assert_eq!(place.save(&mut writer, vec![range], doubt), None, "{number}");
    }
    let range = edit(&mut random, &mut place.table.data, 0);
    assert!(
        place.save(&mut writer, vec![range], |_, _| {}).is_some(),
        "the lost pack does not matter any more"
    );
    drop(writer);
    place.compare(1);
}

/// Parts that are read are cut at random, as the library does: only the last blob of each may be short.
#[test]
fn parts_cover_the_file_and_short_blobs_do_not_pile_up() {
    for seed in 0..100 {
        let mut random = IdSource::new(Seed(seed));
        let (mut blobs, mut count): (Vec<(DataId, u64)>, u64) = (Vec::new(), 0);
        for _ in 0..100 {
            let (mut places, mut old_size) = (BTreeMap::new(), 0u64);
            for (id, length) in &blobs {
                places.insert(*id, old_size..old_size + length);
                old_size += length;
            }
            let size = match random.below(10) {
                _ if old_size == 0 => 30 * MIB,
                0 => old_size - random.below(old_size / 8),
                1..=4 => old_size + random.below(BLOB_MIN),
                _ => old_size,
            };
            let (mut changed, mut at) = (Vec::new(), random.below(20 * MIB));
            while at < size {
                let end = at + 1 + random.below(MIB);
                changed.push(at..end);
                at = end + random.below(20 * MIB);
            }
            let (parts, mut at) = (divide(&blobs, &changed, size), 0);
            blobs.clear();
            for part in parts {
                let range = match part {
                    Part::Kept(id) => {
                        let place = places[&id].clone();
                        let is_apart =
                            |range: &Range<u64>| range.end <= place.start || place.end <= range.start;
                        assert!(changed.iter().all(is_apart), "seed {seed}");
                        blobs.push((id, place.end - place.start));
                        place
                    }
                    Part::Read(range) => {
                        let mut left = range.end - range.start;
                        while left > 0 {
                            let length = left.min(BLOB_MIN + random.below(2 * MIB));
                            count += 1;
                            blobs.push((format!("{count:064x}").parse().unwrap(), length));
                            left -= length;
                        }
                        range
                    }
                };
                assert_eq!(range.start, at, "seed {seed}");
                at = range.end;
            }
            assert_eq!(at, size, "seed {seed}");
            let is_short = |blob: &(DataId, u64)| blob.1 < BLOB_MIN;
            assert!(!blobs.windows(2).any(|pair| pair.iter().all(is_short)), "seed {seed}");
        }
    }
}
