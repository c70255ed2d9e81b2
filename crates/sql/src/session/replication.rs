//! The commands of a replication connection.
