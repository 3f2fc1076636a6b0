//! Commands for the middlewares of the cluster.

use swarm_manager_core::domain::access;
use swarm_manager_core::domain::label_domain::middleware::{self, Change, Entry, Sites};
use swarm_manager_core::store::{Draft, View};
use swarm_proto::v1;
use swarm_types::domain::middleware::Middlewares;
use tonic::Status;

use crate::call::status::denied;
use crate::shared::Shared;

pub(super) async fn change(
    shared: &Shared,
    request: v1::ChangeMiddlewaresRequest,
) -> Result<v1::ChangeMiddlewaresResponse, Status> {
    let v1::ChangeMiddlewaresRequest { add, remove, force, dry_run } = request;
    let change = Change { add: Middlewares(add), remove, force: force || dry_run };
    shared.barrier().await?;
    if dry_run {
        let mut draft = Draft::new(shared.state.view(), shared.now());
        let sites = middleware::change(&mut draft, &change).map_err(|e| denied(&e))?;
        return Ok(response(&draft, sites, access::exposure_warnings(&draft)));
    }
    let (sites, widened) = shared
        .write(|draft, _| Ok((middleware::change(draft, &change)?, access::exposure_warnings(draft))))
        .await?;
    tracing::info!(sites.closed = ?sites.closed, "middlewares changed");
    Ok(response(&shared.state.view(), sites, widened))
}

fn response(view: &View, sites: Sites, access_warnings: Vec<String>) -> v1::ChangeMiddlewaresResponse {
    let Sites { opened, changed, closed } = sites;
    v1::ChangeMiddlewaresResponse { middlewares: list(view), opened, changed, closed, access_warnings }
}

pub(super) fn list(view: &View) -> Vec<v1::Middleware> {
    let wire = |Entry { name, kind, options, rules, problem, remarks }| v1::Middleware {
        name,
        kind,
        options,
        rules,
        problem,
        remarks,
    };
    middleware::list(view).into_iter().map(wire).collect()
}
