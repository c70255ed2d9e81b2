//! Storage outside the cluster, to which backups and change feeds write.
//!
//! A [`Store`] is a folder, or a prefix in a bucket. Buckets need the feature `cloud`. The [`ExternalDir`] confines the files that
//! a node opens for its clients.

#[cfg(feature = "cloud")]
mod cloud;
mod directory;
mod location;
mod store;

pub use directory::ExternalDir;
pub use location::{is_url, uses_node_credentials};
pub use store::Store;
