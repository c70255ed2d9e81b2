//! The backup format, destinations, backup and restore.
