//! Network benchmarks: cost of a connection, a request and a byte, and the time until changes have reached all
//! nodes.
//!
//! Networks are encrypted in user space only where a row names it, because that costs more than everything else
//! together.

mod client;
mod deaths;
mod floor;
mod names;
pub(crate) mod nodes;
mod paths;
mod proxy;
mod repair;
mod scale;
mod server;
mod spot;
mod stage;
mod throughput;

use anyhow::{Context, Result};

use super::Order;
use super::table::Row;
use stage::Stage;

pub(crate) use deaths::run as deaths;
pub(crate) use names::run as names;
pub(crate) use scale::run as scale;

/// Measures requests, throughput and repair on one cluster.
pub(crate) async fn traffic(order: &Order) -> Result<Vec<Row>> {
    proxy::install().context("install haproxy to measure against")?;
    let stage = Stage::up(order).await.context("make hosts to measure on")?;
    let mut rows = paths::run(order, &stage).await.context("measure requests")?;
    rows.extend(throughput::run(order, &stage).await.context("measure throughput")?);
    rows.extend(repair::run(order, &stage).await.context("measure the repair of rules")?);
    match floor::run(order, &stage).await {
        Ok(floor) => rows.extend(floor),
        // These rows only explain the others, so a failure is not fatal.
        Err(error) => eprintln!("measure requests without rules: {error:#}"),
    }
    Ok(rows)
}

/// Runs a process of a benchmark; `None` if `word` names none.
pub(crate) fn part(word: &str, words: &[String]) -> Option<Result<()>> {
    let part = match word {
        server::WORD => server::run,
        client::WORD => client::run,
        client::SOURCE => client::pour,
        nodes::WORD => nodes::run,
        crate::ui::WORD => crate::ui::simulate,
        _ => return None,
    };
    Some(spot::end_with_parent().and_then(|()| part(words)))
}
