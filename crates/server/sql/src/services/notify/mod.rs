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

mod channels;
mod listener;
mod log;
mod mailbox;
mod pending;
mod publisher;
mod reader;
mod send;

use std::sync::Arc;

pub(crate) use self::channels::Channels;
pub(crate) use self::listener::Listener;
pub(crate) use self::pending::{Pending, PendingMark};
pub(crate) use self::publisher::Publisher;

/// What NotificationResponse carries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Notification {
    /// The session that sent it.
    pub sender: u32,
    pub channel: Arc<str>,
    pub payload: Arc<str>,
}

async fn commit(server: &super::Server, txn: Option<txn::Transaction>) -> txn::TxnResult<()> {
    match txn {
        Some(txn) => server.running.commit(txn).await.map(drop),
        None => Ok(()),
    }
}
