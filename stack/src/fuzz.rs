//! Fuzz targets for the files of a stack.

pub mod compose;
pub mod env;

use crate::Source;

/// Files in `/app`, by name. The environment has only `A`.
struct Files<'a>(Vec<(&'static str, &'a [u8])>);

impl Source for Files<'_> {
    fn read(&self, path: &str, most: usize) -> std::io::Result<Vec<u8>> {
        let file = self.0.iter().find(|(name, _)| path.strip_prefix("/app/") == Some(name));
        let (_, content) = file.ok_or(std::io::ErrorKind::NotFound)?;
        Ok(content[..content.len().min(most)].to_vec())
    }
    fn variable(&self, name: &str) -> Option<String> {
        (name == "A").then(|| "80".into())
    }
    fn folder(&self) -> String {
        "/app".into()
    }
    fn is_file(&self, path: &str) -> bool {
        self.read(path, 0).is_ok()
    }
}
