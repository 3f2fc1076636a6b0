//! Records the plans of a run in the folder `$PLANS`, so that two builds of the core can be compared with `diff -r`.

use std::cell::RefCell;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::atomic::Ordering;

use swarm_manager_core::plan::HAS_STABLE_IDS;
use swarm_manager_core::store::{Change, Transaction};

thread_local! {
    static RECORD: RefCell<Option<BufWriter<File>>> = const { RefCell::new(None) };
}

/// Begins the record of a run on this thread.
pub fn begin(name: &str) {
    let Some(folder) = std::env::var_os("PLANS") else { return };
    HAS_STABLE_IDS.store(true, Ordering::Relaxed);
    let file = File::create(Path::new(&folder).join(name)).expect("PLANS is a folder");
    RECORD.set(Some(BufWriter::new(file)));
}

/// Adds a plan to the record.
pub fn record(plan: &Transaction) {
    RECORD.with_borrow_mut(|file| {
        let Some(file) = file else { return };
        for change in &plan.changes {
            writeln!(file, "{} {}", plan.at.0, line(change)).expect("the record is writable");
        }
        file.flush().expect("the record is writable");
    });
}

fn line(change: &Change) -> String {
    match change {
        Change::PutTask(t, _) => format!(
            "{} {:.6} v{} on {:.6} {}/{} {:?} relieves={:.6} after={} tries={},{},{} awaits={} {:.60}",
            t.name(),
            t.id.as_str(),
            t.spec_version,
            t.node.as_str(),
            t.desired_state,
            t.status.state,
            t.origin.cause,
            t.relieves.as_str(),
            t.start_after.0,
            t.attempt.count,
            t.attempt.failures,
            t.attempt.failing_since.0,
            t.awaited.is_some(),
            t.status.err,
        ),
        Change::PutService(s, _) => {
            let name = &s.spec.annotations.name;
            format!("{name} v{} {} {:?} {:?}", s.spec_version, s.is_unproven, s.release, s.update_status)
        }
        Change::PutNode(n) => {
            format!("node {:.6} {:?} {:?}", n.id.as_str(), n.status.state, n.spec.availability)
        }
        other => other.key().to_string(),
    }
}
