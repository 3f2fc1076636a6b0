//! Searches a registry for images (`docker search`).

use reqwest::Url;
use serde::Deserialize;

use swarm_types::image::name::{HUB, HUB_INDEX, OFFICIAL};

use super::auth::RegistryAuth;
use super::error::PullError;
use super::reference::Reference;
use super::registry::{Access, Registry};
use super::store::ImageStore;

/// An image that a registry has found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Hit {
    /// Name as users write it; in other registries than Docker Hub without the registry.
    pub name: String,
    /// Description by its owner.
    #[serde(deserialize_with = "text")]
    pub description: String,
    /// Number of users who have marked it.
    pub star_count: u64,
    /// True if Docker maintains it.
    pub is_official: bool,
}

/// Deserializes a text, or null as an empty one.
fn text<'de, D: serde::Deserializer<'de>>(field: D) -> Result<String, D::Error> {
    Option::<String>::deserialize(field).map(Option::unwrap_or_default)
}

#[derive(Deserialize)]
struct Answer {
    results: Vec<Hit>,
}

impl ImageStore {
    /// Returns at most `limit` images whose name or description matches. `term` may begin with the host of a registry.
    pub async fn search(
        &self,
        term: &str,
        limit: u32,
        auth: Option<&RegistryAuth>,
    ) -> Result<Vec<Hit>, PullError> {
        let (registry, term) = split(term);
        // The repository does not matter: only the registry's own API is used.
        let reference = Reference::parse(&format!("{registry}/library/search"))?.at(registry);
        let settings = &self.inner.settings.registry;
        let registry = Registry::new(settings, &self.inner.pauses, &reference, auth, Access::Pull).await?;
        let limit = limit.to_string();
        let query = [("q", term), ("n", limit.as_str())];
        let query = Url::parse_with_params("http://search", query).ok();
        let query = query.as_ref().and_then(Url::query).unwrap_or_default();
        let found = registry.own_api("search for images", &format!("/v1/search?{query}")).await?;
        let answer: Answer = serde_json::from_slice(&found)
            .map_err(|source| PullError::Json { what: "the registry's search response".into(), source })?;
        Ok(answer.results)
    }
}

/// Returns the registry and the words to search for. As in Docker, the part before the first slash is a registry if it
/// has a dot or a port, or is `localhost`.
fn split(term: &str) -> (&str, &str) {
    let term = term.trim();
    let (registry, words) = match term.split_once('/') {
        Some((host, words)) if host.contains(['.', ':']) || host == "localhost" => (host, words),
        _ => (HUB_INDEX, term),
    };
    match registry {
        HUB_INDEX | HUB => (HUB_INDEX, words.strip_prefix(OFFICIAL).unwrap_or(words)),
        own => (own, words),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_may_name_its_registry() {
        for (term, expected) in [
            ("nginx", (HUB_INDEX, "nginx")),
            ("web server", (HUB_INDEX, "web server")),
            ("library/nginx", (HUB_INDEX, "nginx")),
            ("docker.io/library/nginx", (HUB_INDEX, "nginx")),
            ("reg.lab:5000/web shop", ("reg.lab:5000", "web shop")),
            ("team/shop", (HUB_INDEX, "team/shop")),
        ] {
            assert_eq!(split(term), expected, "{term}");
        }
    }
}
