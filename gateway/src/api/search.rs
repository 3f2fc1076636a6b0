//! `docker search`: finds images in a registry.

use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::summary::SearchResult;
use swarm_proto::v1;

use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// Names of the filters.
pub(crate) const FILTERS: &[&str] = &["is-automated", "is-official", "stars"];
/// Number of images without a limit in the request, and the highest limit, as in Docker.
const LIMITS: (u32, u32) = (25, 100);

pub(crate) async fn search(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = SearchFilter::new(&call.filters()?)?;
    let term = call.text("term").trim();
    if term.is_empty() || term.contains("://") {
        return Err(Problem::invalid(format!(
            "invalid term `{term}`: specify a search term, prefixed with HOST/ if the registry is not Docker Hub"
        )));
    }
    let limit = match call.text("limit") {
        "" | "0" => LIMITS.0,
        text => text.parse().ok().filter(|limit| (1..=LIMITS.1).contains(limit)).ok_or_else(|| {
            Problem::invalid(format!("limit {text} is outside the range of [1, {}]", LIMITS.1))
        })?,
    };
    let auth = super::registry::auth(call)?;
    let request = v1::SearchImagesRequest { term: term.to_owned(), limit, auth };
    let found = daemon.own_node().search_images(request).await?.into_inner().images;
    let shown = |image: v1::SearchedImage| SearchResult {
        name: image.name,
        description: image.description,
        star_count: image.stars,
        is_official: image.official,
        is_automated: false,
    };
    Ok(reply::typed(&Vec::from_iter(found.into_iter().filter(|image| filter.fits(image)).map(shown))))
}

struct SearchFilter {
    official: Option<bool>,
    /// Docker Hub has no automated builds any more, and reports none.
    automated: Option<bool>,
    stars: u64,
}

impl SearchFilter {
    fn new(filters: &Filters) -> Outcome<Self> {
        let mut stars = 0;
        for text in filters.values("stars") {
            let number: u64 = text.parse().map_err(|_| {
                Problem::invalid(format!("invalid filter 'stars={text}': expected a number of stars"))
            })?;
            stars = stars.max(number);
        }
        let (official, automated) = (filters.flag("is-official")?, filters.flag("is-automated")?);
        Ok(SearchFilter { official, automated, stars })
    }

    fn fits(&self, image: &v1::SearchedImage) -> bool {
        self.official.is_none_or(|wanted| wanted == image.official)
            && self.automated != Some(true)
            && image.stars >= self.stars
    }
}
