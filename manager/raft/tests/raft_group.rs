//! Managers in one process, with a net that can be cut: elections, writes, restarts, snapshots,
//! membership, hand-over, loss of quorum.
#![allow(clippy::unwrap_used)]

mod harness;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use swarm_manager_raft::DataKey;
use swarm_manager_raft::core::Role;
use swarm_manager_raft::node::{ProposeError, RaftHandle, RaftNode, Settings, SnapshotPolicy, Status};
use swarm_types::id::Seed;

use harness::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_proposals_at_once_reach_everybody_in_one_order() {
    let c = Cluster::grow(3).await;
    let leader = c.leader().await;
    let mut tasks = tokio::task::JoinSet::new();
    for n in 0..1000 {
        let leader = leader.clone();
        tasks.spawn(async move {
            let text = format!("write {n}");
            let applied = leader.propose(text.clone()).await.unwrap();
            assert_eq!(*applied.response.downcast::<usize>().unwrap(), text.len());
            (applied.index, text.into_bytes())
        });
    }
    let mut expected = tasks.join_all().await;
    expected.sort();
    c.same_everywhere().await;
    assert_eq!(c.ledger(1), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_survives_the_leader_and_a_restart_of_all() {
    let mut c = Cluster::grow(3).await;
    let old = c.leader().await;
    let mut expected = Vec::new();
    for n in 0..50 {
        let text = format!("{n}");
        expected.push((old.propose(text.clone()).await.unwrap().index, text.into_bytes()));
    }
    let old_id = old.status().id;
    c.kill(old_id).await;
    let index = insist(&c, "after").await;
    expected.push((index, b"after".to_vec()));
    let new = c.leader().await.status();
    assert_ne!(new.id, old_id);
    c.start(old_id, Vec::new());
    c.same_everywhere().await;
    assert_eq!(c.get(old_id).status().role, Role::Follower, "the old leader comes back as follower");
    assert_eq!(c.leader().await.status().term, new.term, "and disturbs nobody");
    for id in 1..=3 {
        c.kill(id).await;
    }
    for id in 1..=3 {
        c.start(id, Vec::new());
    }
    insist(&c, "again").await;
    c.same_everywhere().await;
    assert_eq!(c.ledger(2)[..expected.len()], expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_was_away_too_long_gets_a_snapshot() {
    let policy = SnapshotPolicy { every_entries: 40, keep_entries: 5, ..SnapshotPolicy::default() };
    let mut c = Cluster::grow_with(3, policy).await;
    let leader = c.leader().await;
    let away = if leader.status().id == 3 { 2 } else { 3 };
    c.kill(away).await;
    let big = "x".repeat(20_000);
    for n in 0..200 {
        leader.propose(format!("{n} {big}")).await.unwrap();
    }
    until("a snapshot", || async { (leader.status().snapshot > 150).then_some(()) }).await;
    c.start(away, Vec::new());
    c.same_everywhere().await;
    assert!(c.get(away).status().snapshot > 150);
    c.kill(away).await;
    c.start(away, Vec::new());
    insist(&c, "on").await;
    c.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_to_three_to_five_to_one() {
    let mut c = Cluster::grow(3).await;
    insist(&c, "three").await;
    c.join(4).await;
    c.join(5).await;
    c.voters(5).await;
    insist(&c, "five").await;
    c.same_everywhere().await;
    for id in [5, 4, 3, 2] {
        until("removal", || async {
            match c.leader().await.remove_member(id).await {
                Ok(()) => Some(()),
                Err(ProposeError::NotLeader { .. } | ProposeError::Busy) => None,
                Err(other) => panic!("removing {id}: {other}"),
            }
        })
        .await;
        let removed = c.get(id);
        until("its own removal", || async { removed.status().removed.then_some(()) }).await;
        c.kill(id).await;
    }
    insist(&c, "one").await;
    let status = c.get(1).status();
    assert_eq!(status.members.len(), 1);
    let last = c.get(1).remove_member(1).await.unwrap_err();
    assert_eq!(last.to_string(), "the last manager cannot be removed");
    let again = c.join(6).await;
    assert_eq!(again.raft_id, 6, "a removed raft id is never used again");
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_is_not_given_away() {
    let c = Cluster::grow(3).await;
    let leader = c.leader().await;
    let me = leader.status().id;
    let others: Vec<u64> = (1..=3).filter(|id| *id != me).collect();
    c.kill(others[0]).await;
    until("silence", || async {
        let s = leader.status();
        s.members.iter().any(|m| m.member.raft_id == others[0] && !m.reachable).then_some(())
    })
    .await;
    let refused = leader.remove_member(others[1]).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        "this would leave the cluster without a quorum: 1 of 2 managers would be reachable, 2 needed"
    );
    leader.remove_member(others[0]).await.unwrap();
    leader.propose("works").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_stop_hands_over_quickly() {
    // A manager that is not the chosen successor waits for six ticks at least (ADR 4).
    let c = Cluster { tick: Duration::from_millis(500), ..Cluster::new() }.grown(3).await;
    for round in 0..2 {
        insist(&c, "x").await;
        let leader = c.leader().await;
        let id = leader.status().id;
        let other = c.get(if id == 1 { 2 } else { 1 });
        let mut watch = other.watch();
        let started = Instant::now();
        if round == 0 {
            assert!(leader.transfer_leadership(None).await);
        } else {
            leader.stop().await;
            c.net.up.lock().unwrap().remove(&id);
        }
        let moved = |s: &Status| s.leader.as_ref().is_some_and(|l| l.raft_id != id);
        tokio::time::timeout(PATIENCE, watch.wait_for(moved)).await.unwrap().unwrap();
        let took = started.elapsed();
        assert!(took < c.tick * 5, "round {round}: {took:?}");
    }
    insist(&c, "y").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_quorum_nothing_is_accepted_and_it_says_why() {
    let c = Cluster::grow(3).await;
    let leader = c.leader().await;
    let id = leader.status().id;
    let cut: BTreeSet<u64> = (1..=3).filter(|other| *other != id).collect();
    *c.net.cut.lock().unwrap() = cut;
    let unknown = leader.propose("into the void").await.unwrap_err();
    assert!(matches!(unknown, ProposeError::Unknown { .. }), "{unknown}");
    assert_ne!(leader.status().role, Role::Leader, "an isolated leader steps down");
    let refused = until("no quorum", || async {
        let error = leader.propose("x").await.unwrap_err();
        matches!(error, ProposeError::QuorumLost(_)).then_some(error)
    })
    .await;
    assert_eq!(refused.to_string(), "the cluster has no quorum: 1 of 3 managers reachable, 2 needed");
    c.net.cut.lock().unwrap().clear();
    insist(&c, "back").await;
    c.same_everywhere().await;
}

/// Two of three managers are lost right after a write was acknowledged: the remaining one may not know yet that it is
/// committed.
#[tokio::test(flavor = "multi_thread")]
async fn one_goes_on_alone_with_all_that_was_acknowledged() {
    let mut c = Cluster::grow(3).await;
    let leader = c.leader().await.status().id;
    let left = if leader == 2 { 3 } else { 2 };
    let cut = 6 - leader - left;
    c.net.cut.lock().unwrap().insert(cut);
    let mut expected = Vec::new();
    for n in 0..50 {
        expected.push(format!("{n}").into_bytes());
        insist(&c, &format!("{n}")).await;
    }
    for id in [leader, left, cut] {
        c.kill(id).await;
    }
    c.alone = true;
    let own = c.start(left, Vec::new());
    until("a leader", || async { (own.status().role == Role::Leader).then_some(()) }).await;
    own.propose("alone").await.unwrap();
    expected.push(b"alone".to_vec());
    let data = |c: &Cluster, id| c.ledger(id).into_iter().map(|(_, data)| data).collect::<Vec<_>>();
    assert_eq!(data(&c, left), expected);
    assert_eq!(own.status().members.iter().map(|m| m.member.raft_id).collect::<Vec<_>>(), [left]);

    // From now on it is a normal member of a group, and messages of the old managers are refused.
    let term = own.status().term;
    c.kill(left).await;
    c.start(left, Vec::new());
    c.alone = false;
    until("a leader", || async { (c.get(left).status().role == Role::Leader).then_some(()) }).await;
    assert!(c.get(left).status().term <= term + 2, "alone already: nothing was to be done");
    c.net.cut.lock().unwrap().clear();
    c.start(leader, Vec::new());
    c.get(left).propose("undisturbed").await.unwrap();
    c.kill(leader).await;
    c.join(4).await;
    c.voters(2).await;
    c.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_proposal_is_never_reported_as_done() {
    let c = Cluster::grow(3).await;
    let old = c.leader().await;
    let id = old.status().id;
    *c.net.cut.lock().unwrap() = BTreeSet::from([id]);
    let lost = tokio::join!(old.propose("lost"), async {
        insist(&c, "kept").await;
        c.net.cut.lock().unwrap().clear();
    })
    .0;
    let told = lost.map(|a| a.index);
    c.same_everywhere().await;
    let there = c.ledger(1).iter().any(|(_, d)| d == b"lost");
    assert_eq!(told, Err(ProposeError::LostLeadership));
    assert!(!there);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_barrier_sees_every_write_before_it_on_every_manager() {
    let c = Cluster::grow(3).await;
    for n in 0..20 {
        let index = insist(&c, &n.to_string()).await;
        for id in 1..=3 {
            let applied = c.get(id).read_barrier().await.unwrap();
            assert!(applied >= index, "manager {id}: {applied} < {index}");
            assert!(c.ledger(id).iter().any(|(i, _)| *i == index));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_changes_everywhere() {
    let c = Cluster::grow(2).await;
    c.leader().await.update_address(2, "elsewhere:1".into()).await.unwrap();
    until("the address", || async {
        let up = c.net.up.lock().unwrap().clone();
        let moved = |h: &RaftHandle| h.status().members.iter().any(|m| m.member.address == "elsewhere:1");
        up.values().all(moved).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_belongs_to_one_process_and_one_manager() {
    let mut c = Cluster::new();
    c.start(1, Vec::new());
    c.leader().await;
    let start = |id| {
        RaftNode::start(
            Settings::new(id, Seed(1)),
            &c.dir_of(1),
            DataKey::new([5; 32]),
            Box::new(Ledger(Entries::default())),
            Arc::new(Wire { me: id, net: Weak::new() }),
        )
        .map(|_| ())
        .map_err(|e| e.to_string())
    };
    assert!(start(1).unwrap_err().contains("is in use by another process"));
    c.get(1).stop().await;
    assert_eq!(start(2).unwrap_err(), "the raft directory belongs to manager 1, not 2");
    assert_eq!(RaftNode::stored_id(&c.dir_of(1)).unwrap(), Some(1));
}

/// A file system of a few MiB; unmounted when dropped.
struct Small(PathBuf);

impl Small {
    fn mount(at: PathBuf) -> Self {
        std::fs::create_dir_all(&at).unwrap();
        mount(&["-t", "tmpfs", "-o", "size=4m", "tmpfs"], &at);
        Self(at)
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let _status = std::process::Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

fn mount(args: &[&str], at: &std::path::Path) {
    let done = std::process::Command::new("mount").args(args).arg(at).status().unwrap();
    assert!(done.success(), "these tests run as root");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn a_leader_with_a_full_disk_stops_and_comes_back_when_there_is_space() {
    let mut c = Cluster::grow(3).await;
    let small = Small::mount(c.dir_of(4));
    c.join(4).await;
    c.voters(4).await;
    until("manager 4 leads", || async {
        let leader = c.leader().await;
        leader.transfer_leadership(Some(4)).await;
        (c.leader().await.status().id == 4).then_some(())
    })
    .await;
    let full = c.get(4);
    let mut done = Vec::new();
    let big = "x".repeat(200_000);
    let error = loop {
        match full.propose(format!("{} {big}", done.len())).await {
            Ok(applied) => done.push(applied.index),
            Err(error) => break error,
        }
        assert!(done.len() < 100, "4 MiB must be full by now");
    };
    assert!(matches!(error, ProposeError::Unknown { .. }), "{error}");
    full.ended().await;
    let failure = full.status().failure.unwrap();
    assert!(failure.contains("the raft log cannot be written"), "{failure}");
    assert_eq!(full.propose("more").await.unwrap_err(), ProposeError::Stopped);
    c.net.up.lock().unwrap().remove(&4);
    insist(&c, "the others go on").await;
    mount(&["-o", "remount,size=32m"], &small.0);
    c.start(4, Vec::new());
    c.same_everywhere().await;
    let there: BTreeSet<u64> = c.ledger(4).iter().map(|e| e.0).collect();
    assert!(done.iter().all(|index| there.contains(index)));
    c.kill(4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_refused_with_its_place() {
    let mut c = Cluster::new();
    c.start(1, Vec::new());
    for n in 0..5 {
        insist(&c, &n.to_string()).await;
    }
    c.kill(1).await;
    let log = c.dir_of(1).join("log/0000000000000001.log");
    let mut data = std::fs::read(&log).unwrap();
    data[300] ^= 1;
    std::fs::write(&log, &data).unwrap();
    let started = RaftNode::start(
        Settings::new(1, Seed(1)),
        &c.dir_of(1),
        DataKey::new([5; 32]),
        Box::new(Ledger(Entries::default())),
        Arc::new(Wire { me: 1, net: Weak::new() }),
    );
    let error = started.map(|_| ()).unwrap_err().to_string();
    assert!(error.starts_with("the raft log is damaged: "), "{error}");
    assert!(error.contains("0000000000000001.log at offset "), "{error}");
}
