//! BACKUP and RESTORE on a fake cluster.
