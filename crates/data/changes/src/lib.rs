//! Change streams: logical replication in and out, and change feeds.
//!
//! * `stream` reads the committed changes of tables as one ordered stream.
//! * [`publish`] sends it to PostgreSQL's logical replication clients, through replication slots.
//! * [`feed`] pushes it to Kafka, webhooks and files.
//! * [`subscribe`] applies the stream of a PostgreSQL server.

pub mod feed;
pub mod publish;
mod service;
mod stream;
pub mod subscribe;

pub use catalog::Lsn;
pub use service::Service;
pub use stream::TextStyle;
