//! Logical replication into Cairn, from PostgreSQL or another Cairn.
//!
//! A [`Worker`] first copies each new table from the snapshot of a temporary slot, and records that slot's LSN with the
//! rows. It then follows the subscription's own slot, and skips a table's changes below that LSN.
//!
//! Several of the publisher's transactions are applied in one local transaction, which also advances the subscription's
//! [`Progress`] if that is unchanged. Each is therefore applied exactly once, even while two workers run. The publisher
//! is told of a position only after that commit.
//!
//! Changes are applied through SQL in an ordinary session, so constraints, partitions and triggers need no second
//! implementation. The position is not in the job's checkpoint, whose lease renewals would conflict with long
//! transactions. Unlike in PostgreSQL, the other tables wait while one is copied, which saves a handshake between
//! nodes.

mod apply;
mod connection;
mod endpoint;
mod message;
mod progress;
mod publisher;
mod session;
mod status;
mod target;
mod worker;

use catalog::{Catalog, SubscriptionDescriptor};
use jobs::NewJob;

pub use self::endpoint::check_conninfo;
pub use self::progress::Progress;
pub use self::publisher::{PublishedTable, Publisher};
pub use self::session::{LocalSession, check_replication_target};
pub use self::status::Status;
pub use self::worker::Worker;

/// The kind of the job that runs a subscription. Its subject is the subscription's OID.
pub const JOB_KIND: &str = "subscription";

pub fn new_job(catalog: &Catalog, subscription: &SubscriptionDescriptor) -> NewJob {
    let database = catalog.database_by_oid(subscription.database).map_or("", |database| &database.name);
    NewJob {
        kind: JOB_KIND,
        description: format!("{} in database {database}", subscription.name),
        user: catalog.role_by_oid(subscription.owner).map(|owner| owner.name.clone()).unwrap_or_default(),
        subject: Some(subscription.oid.0.into()),
        ..NewJob::default()
    }
}
