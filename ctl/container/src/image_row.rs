//! A name of an image as `images` and `image ls` show it.

use swarm_ctl_base::output::human;
use swarm_gateway_model::summary::ImageSummary;
use swarm_types::image::name::{ImageName, digest_in};
use swarm_types::time::Timestamp;

/// Stands for a missing repository, tag or digest.
pub const NONE: &str = "<none>";

#[derive(Debug, Clone)]
pub struct ImageRow {
    pub repository: String,
    pub tag: String,
    pub id: String,
    /// That of the image in this repository.
    pub digest: Option<String>,
    pub created: Timestamp,
    pub size_bytes: u64,
}

/// Returns a row for each tag of an image. Without a tag it has one, with the repository from which it was pulled.
pub fn rows(image: &ImageSummary, is_whole: bool) -> Vec<ImageRow> {
    let row = |repository: &str, tag: &str| ImageRow {
        repository: repository.to_owned(),
        tag: tag.to_owned(),
        id: short_id(&image.id, is_whole).to_owned(),
        digest: digest_in(&image.repo_digests, repository).filter(|_| repository != NONE).map(str::to_owned),
        created: from_seconds(image.created),
        size_bytes: image.size,
    };
    let tagged: Vec<ImageRow> =
        names(&image.repo_tags).map(|name| row(name.repository, name.version())).collect();
    if !tagged.is_empty() {
        return tagged;
    }
    let pulled = names(&image.repo_digests).next();
    vec![row(pulled.map_or(NONE, |name| name.repository), NONE)]
}

/// Leaves out the placeholders with which older releases of Docker fill an empty list.
fn names(texts: &[String]) -> impl Iterator<Item = ImageName<'_>> {
    texts.iter().filter(|text| !text.starts_with(NONE)).map(|text| ImageName::split(text))
}

/// Returns the first twelve digits of an id, or all of it with its algorithm.
pub fn short_id(id: &str, is_whole: bool) -> &str {
    let bare = id.strip_prefix("sha256:").unwrap_or(id);
    if is_whole { id } else { bare.get(..12).unwrap_or(bare) }
}

/// Returns the age of an image, which reproducible builds do not record.
pub fn age(created: Timestamp, now: Timestamp) -> String {
    if created.is_zero() { "N/A".into() } else { human::ago(created, now) }
}

/// Converts a time of Docker's lists. One before 1970 counts as not recorded.
pub fn from_seconds(seconds: i64) -> Timestamp {
    Timestamp(u64::try_from(seconds).unwrap_or_default().saturating_mul(1000))
}
