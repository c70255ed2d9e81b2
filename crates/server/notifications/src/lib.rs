//! LISTEN, NOTIFY and UNLISTEN across the cluster.
//!
//! ```text
//! NOTIFY ─ pending ─ commit ─ publisher ─► log (rows of the system range, written by the transaction itself)
//!                                 │          │ read in commit timestamp order
//!                                 └─ wake ─► reader (one per node with listeners) ─ channels ─ mailbox ─► client
//! ```
//!
//! A notification exists exactly if its transaction has committed, and all nodes deliver in the order of commit
//! timestamps. A reader also polls, so a lost wake-up or a gateway that dies after its commit only delays delivery.
//!
//! Messages after the commit would be lost with their gateway, and listeners could see different orders. The price of
//! the log is that a notifying transaction commits over one more range, and under SERIALIZABLE has its reads refreshed
//! if it also writes or locks rows.
//!
//! Rows are deleted after ten seconds, and a reader that was cut off catches up through older versions. If those are
//! collected, its listening sessions are terminated, so that no client misses a notification silently.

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
