//! Dispatcher: the state of the nodes' agents as the leader sees it, and the messages to them.
//!
//! Reads:   nodes, tasks, the cluster's heartbeat period.
//! Writes:  Node.description, Node.status; Task.status from ACCEPTED on.
//! Never:   chooses the work of a node: only passes it on.
//! Start:   [`Sessions`], [`Statuses`], [`Assignments`].

mod assignments;
pub mod duplicate;
pub mod limits;
mod networks;
mod pace;
mod sessions;
pub mod size;
mod status;
mod writer_order;

pub use assignments::{Assignments, Delivery, is_assigned};
pub use networks::{Networks, NetworksDelivery};
pub use sessions::{Close, CloseReason, HostAddrs, ManySilent, Overload, Registration, Sessions};
pub use status::{Statuses, Verdict, with_times};
