//! Slot: what happens in the place of one replica, from its first task to its last.
//!
//! Reads:   services, tasks, nodes.
//! Writes:  the tasks of services: it creates, starts and stops them.
//! Never:   chooses a node; stores its own progress, which follows from the tasks.
//! Start:   [`State`], then [`next()`].
//!
//! ```text
//!            added               runs                 drain, lost node, update, rebalancing
//!   Empty ---------> Starting ---------> Serving ------------------------------------------> Handover
//!                     ^    |              |   ^                                               |    |
//!            restart  |    v     ends     |   +-- the new task takes over, or is withdrawn ---+    |
//!                     Ended <-------------+                                                        |
//!                       |                         Starting <-- the old task stops first -----------+
//!                       v no restart
//!                    Finished
//! ```
//!
//! A slot can have several reasons to change at once: its node is drained during an update, and the new task crashes. If
//! each reason had its own loop, each loop would have to know what the others do. So scaling, nodes, updates and the
//! rebalancer only name a slot and a [`Cause`]. [`next()`] turns the state of the slot and that cause into one action, and
//! every planned stop of a serving task passes the same [`Budget`]. A new case is a new row of that match.
//!
//! Files in reading order: `state.rs`, `next.rs`, `action.rs`, `budget.rs`, `control_loop.rs`. The causes come from
//! `scaling.rs`, `departure.rs`, `service/update.rs` and `service/rebalance.rs`. The other files answer single questions.

pub(crate) mod action;
mod awaited;
mod budget;
pub(crate) mod condition;
mod control_loop;
mod departure;
mod next;
pub(crate) mod proof;
pub mod scaling;
pub mod state;
pub mod succession;

pub(crate) use action::{apply, change, evict};
pub(crate) use budget::Budget;
pub use control_loop::Slots;
pub(crate) use next::{Action, Cause, Pause, Situation, Urgency, next};
pub use state::State;
