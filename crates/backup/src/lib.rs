//! The backup format, destinations, backup and restore.

mod external_dir;

pub use external_dir::ExternalDir;
