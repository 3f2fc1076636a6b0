//! Warns the caller whose command has raised the feature level. Any command that stores a setting can do that, so the warning
//! is in the metadata of the response, and not in a field of each message.

use std::cell::Cell;

use http::HeaderValue;
use swarm_proto::{LEVEL_WARNING_METADATA, level};
use tower::Service;

use crate::call::gate::{Keeper, Request, Response};

tokio::task_local! {
    /// Level to which the call that the task answers has raised the cluster.
    static RAISED_TO: Cell<Option<u32>>;
}

/// Records that the present call has raised the level.
pub(crate) fn record(level: u32) {
    // The manager's own work has no caller.
    let _no_call = RAISED_TO.try_with(|raised| raised.set(Some(level)));
}

/// Adds the warning to the response, also to an error that follows the write.
#[derive(Clone)]
pub(crate) struct WarnOfLevel;

impl Keeper for WarnOfLevel {
    async fn answer<S>(self, mut service: S, request: Request) -> Result<Response, S::Error>
    where
        S: Service<Request, Response = Response, Future: Send, Error: Send> + Send,
    {
        let answer = async move {
            let mut response = service.call(request).await?;
            if let Some(level) = RAISED_TO.with(Cell::get) {
                let text = HeaderValue::try_from(level::raise_warning(level)).expect("the warning is ASCII");
                response.headers_mut().insert(LEVEL_WARNING_METADATA, text);
            }
            Ok(response)
        };
        RAISED_TO.scope(Cell::new(None), answer).await
    }
}
