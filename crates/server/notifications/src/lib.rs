//! LISTEN, NOTIFY and UNLISTEN across the cluster (docs/internals/decisions/0027-notifications.md).
//!
//! ```text
//! NOTIFY ─ pending ─ commit ─ publisher ─► log (rows of the system range, written by the transaction itself)
//!                                 │          │ read in commit timestamp order
//!                                 └─ wake ─► reader (one per node with listeners) ─ channels ─ mailbox ─► client
//! ```
//!
//! A notification exists exactly if its transaction has committed, and all nodes deliver in the order of commit
//! timestamps. A reader also polls, so a lost wake-up or a gateway that dies after its commit only delays delivery.

mod bus;
mod channels;
mod listener;
mod log;
mod mailbox;
mod pending;
mod publisher;
mod reader;
mod send;

use std::sync::Arc;

pub use self::bus::NotificationBus;
pub use self::listener::Listener;
pub use self::pending::{Pending, PendingMark};

/// What NotificationResponse carries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Notification {
    /// The session that sent it.
    pub sender: u32,
    pub channel: Arc<str>,
    pub payload: Arc<str>,
}
