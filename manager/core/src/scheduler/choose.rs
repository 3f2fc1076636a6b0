//! Choose: the best nodes for a number of equal tasks.
//!
//! Reads:   the totals of nodes, a task template.
//! Writes:  the totals, as if the tasks were placed.
//! Never:   depends on the individual tasks.
//! Start:   [`choose`].

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use swarm_types::task::TaskSpec;
use swarm_types::task::origin::{Choice, Criterion};
use swarm_types::time::Timestamp;

use super::GroupKey;
use super::filter::{check, check_totals};
use super::needs::Needs;
use super::node_info::{NodeInfo, NodeTable};
use super::score::Score;
use super::spread::Branches;

/// Rank of a node with placement preferences: its recent failures, directories and disk pressure, the tasks in its branches, its score.
type Rank = ((u32, u32, bool), Vec<u32>, Score);

/// Returns indexes into [`NodeTable::infos`] for up to `count` tasks of a group, each the best node at its turn, with
/// the reason; fewer if no node fits any more. `needs` are the requirements of their networks and volumes.
pub fn choose(
    table: &mut NodeTable,
    spec: &TaskSpec,
    needs: &Needs,
    group: &GroupKey,
    count: usize,
    now: Timestamp,
) -> Vec<(usize, Choice)> {
    if !spec.placement.spread.is_empty() {
        return choose_spread(table, spec, needs, group, count, now);
    }
    let may = |info: &NodeInfo| may_be_on(spec, needs, group, info);
    let fits = table.infos().iter().enumerate().filter(|(_, info)| may(info));
    let scores: Vec<_> = fits.map(|(i, info)| Reverse(Score::of(info, i, group, needs, now))).collect();
    let mut best = BinaryHeap::from(scores);
    let mut chosen = Vec::with_capacity(count.min(1 << 16));
    while chosen.len() < count {
        let Some(Reverse(top)) = best.pop() else { break };
        let index = top.node;
        chosen.push((index, top.against(best.peek().map(|second| &second.0), best.len() + 1)));
        table.reserve(index, spec, &group.service);
        let info = &table.infos()[index];
        if check_totals(spec, &group.service, info).is_none() {
            best.push(Reverse(Score::of(info, index, group, needs, now)));
        }
    }
    chosen
}

/// Does the same as [`choose`] for a template with placement preferences: each placed task changes the score of all
/// nodes of its branch.
fn choose_spread(
    table: &mut NodeTable,
    spec: &TaskSpec,
    needs: &Needs,
    group: &GroupKey,
    count: usize,
    now: Timestamp,
) -> Vec<(usize, Choice)> {
    let may = |info: &NodeInfo| may_be_on(spec, needs, group, info);
    let mut fit: Vec<usize> =
        table.infos().iter().enumerate().filter(|(_, info)| may(info)).map(|(index, _)| index).collect();
    let mut branches = Branches::new(&spec.placement.spread, &group.service, table.infos());
    let mut chosen = Vec::new();
    while chosen.len() < count {
        let score = |index: &usize| {
            let info = &table.infos()[*index];
            let score = Score::of(info, *index, group, needs, now);
            (
                (score.recent_failures, score.directory_distance, score.is_disk_full),
                branches.crowd(info.node()),
                score,
            )
        };
        let Some((index, choice)) = best_of(fit.iter().map(score), fit.len()) else { break };
        chosen.push((index, choice));
        branches.add(table.infos()[index].node(), 1);
        table.reserve(index, spec, &group.service);
        if check_totals(spec, &group.service, &table.infos()[index]).is_some() {
            fit.retain(|other| *other != index);
        }
    }
    chosen
}

/// Returns the index of the best of `fitting` nodes, and why it ranks before the second best.
fn best_of(ranks: impl Iterator<Item = Rank>, fitting: usize) -> Option<(usize, Choice)> {
    let (mut best, mut next): (Option<Rank>, Option<Rank>) = (None, None);
    for rank in ranks {
        if best.as_ref().is_none_or(|best| rank < *best) {
            next = best.replace(rank);
        } else if next.as_ref().is_none_or(|next| rank < *next) {
            next = Some(rank);
        }
    }
    let (failures, crowd, score) = best?;
    let choice = score.against(next.as_ref().map(|next| &next.2), fitting);
    let other_crowd = next.filter(|next| next.0 == failures).map(|next| next.1).unwrap_or_default();
    let choice = match crowd.into_iter().zip(other_crowd).find(|(chosen, second)| chosen != second) {
        Some((chosen, second)) => Choice { criterion: Criterion::Preference, chosen, second, ..choice },
        None => choice,
    };
    Some((score.node, choice))
}

fn may_be_on(spec: &TaskSpec, needs: &Needs, group: &GroupKey, info: &NodeInfo) -> bool {
    check(spec, needs, &group.service, info).is_none() && needs.suits_company(info)
}
