//! Change feeds: jobs that push the changes of tables to Kafka, a webhook or files.
//!
//! ```text
//! initial scan, then ChangeStream ─► Projection ─► Debezium's JSON ─► Delivery ─► Sink
//! ```
//!
//! Delivery is at least once. A feed stores its position only after the sink has acknowledged everything up to it, and
//! announces a resolved timestamp only after it has stored it. So a restart repeats nothing at or below one.
//!
//! Two duplicates can still follow a resolved timestamp: a request of a stalled node that has lost the job, and one
//! that the destination stores after it has timed out.
//!
//! A feed that cannot follow a change of the schema or of its privileges pauses its job, which keeps its history.

mod comparison;
mod definition;
mod delivery;
mod job;
mod outbox;
mod ownership;
mod projection;
mod query;
mod row_types;
mod sink;
mod upgrade;
mod version;

pub use self::definition::{Destination, Feed, FeedColumn, FeedTable};
pub use self::job::{FeedJobs, JOB_KIND, position};
pub use self::ownership::{owned_by, reassign};
