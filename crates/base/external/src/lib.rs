//! Storage outside the cluster, to which backups and change feeds write.
//!
//! A [`Store`] is a folder, or a prefix in a bucket. Buckets need the feature `cloud`. The [`ExternalDir`] confines the files that
//! a node opens for its clients.

#[cfg(feature = "cloud")]
mod cloud;
mod directory;
mod failure;
mod location;
mod memory;
#[cfg(feature = "cloud")]
mod private_ca;
mod store;

pub use directory::ExternalDir;
pub use failure::is_outage;
pub use location::{is_url, uses_node_credentials};
pub use memory::MemoryFiles;
pub use store::Store;
