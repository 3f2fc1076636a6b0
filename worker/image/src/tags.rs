//! Lists the tags that a registry has of a repository (OCI distribution-spec, "Listing Tags").

use std::collections::BTreeSet;

use serde::Deserialize;

use super::auth::RegistryAuth;
use super::error::PullError;
use super::reference::Reference;
use super::registry::{Access, Registry};
use super::store::ImageStore;

/// Number of tags in an answer. Registries may return fewer, or all.
const PAGE: usize = 1000;
/// Most answers that are read, so that a registry that never ends its list does not keep the node busy.
const PAGES_MAX: usize = 100;

/// A part of the list.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Page {
    /// `null` for an empty repository.
    tags: Option<Vec<String>>,
}

impl ImageStore {
    /// Returns the tags of the reference's repository, in the registry's order.
    pub async fn tags(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
    ) -> Result<Vec<String>, PullError> {
        let listed = self.tags_at(reference, auth).await;
        // A mirror may list only the tags that it has cached, so it comes last.
        if listed.is_err() {
            for mirror in self.inner.settings.registry.mirrors_of(reference) {
                if let Ok(tags) = self.tags_at(&mirror, None).await {
                    return Ok(tags);
                }
            }
        }
        listed
    }

    async fn tags_at(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
    ) -> Result<Vec<String>, PullError> {
        let registry =
            Registry::new(&self.inner.settings.registry, &self.inner.pauses, reference, auth, Access::Pull)
                .await?;
        let what = format!("list the tags of {}", reference.familiar_name());
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            let last = all.last().map(|last| format!("&last={last}")).unwrap_or_default();
            let answer = registry.small(&what, &format!("tags/list?n={PAGE}{last}")).await?;
            let page: Page = serde_json::from_slice(&answer)
                .map_err(|source| PullError::Json { what: what.clone(), source })?;
            if !add(&mut all, page.tags.unwrap_or_default()) {
                break;
            }
        }
        Ok(all)
    }
}

/// Adds the new tags of an answer. Returns false if there were none, which is the end of the list.
fn add(all: &mut Vec<String>, page: Vec<String>) -> bool {
    let before = all.len();
    let mut known: BTreeSet<String> = all.iter().cloned().collect();
    all.extend(page.into_iter().filter(|tag| known.insert(tag.clone())));
    all.len() > before
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_that_repeats_its_list_has_no_more() {
        let page = |text: &str| serde_json::from_str::<Page>(text).unwrap().tags.unwrap_or_default();
        let mut all = Vec::new();
        assert!(add(&mut all, page(r#"{"name": "shop", "tags": ["1", "2"]}"#)));
        assert!(add(&mut all, page(r#"{"tags": ["2", "3"]}"#)));
        assert!(!add(&mut all, page(r#"{"tags": ["1", "2", "3"]}"#)));
        assert!(!add(&mut all, page(r#"{"name": "shop", "tags": null}"#)));
        assert_eq!(all, ["1", "2", "3"]);
    }
}
