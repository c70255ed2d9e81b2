//! What a backup of cluster version 7 lacks. Its descriptors are converted like any others ([`catalog::upgrade`]).
//!
//! A `cairn` command and a cluster that are too far apart refuse each other.

use keyspace::cluster_version::{FLOOR, V8};
use sqlstate::{SqlError, SqlResult};

use crate::protocol::{ActiveJobs, Selection};

/// False if the databases of the backup have no storage for large objects.
pub(crate) fn has_large_objects(selection: &Selection) -> bool {
    selection.cluster_version >= V8
}

/// What the result of a restore names as missing because of the backup's age.
pub(crate) fn omission(selection: &Selection) -> Option<String> {
    let lacking = if selection.scope.is_cluster() { "cluster settings and statistics" } else { "statistics" };
    (selection.cluster_version < V8).then(|| format!("{lacking} (the backup is of an older version)"))
}

/// Refuses the `cairn` command of that version, which does not name the backup's cluster and would leave its OIDs in the rows.
pub(crate) fn check_driver(selection: &Selection) -> SqlResult<()> {
    if selection.cluster != 0 {
        return Ok(());
    }
    Err(SqlError::not_supported("a restore with the cairn command of an older release")
        .with_hint("Use a cairn command of the same release as the cluster."))
}

/// Refuses a cluster below the floor, whose nodes may ignore the options of this `cairn` command.
pub(crate) fn check_cluster(active: &ActiveJobs) -> SqlResult<()> {
    if active.cluster_version >= FLOOR {
        return Ok(());
    }
    Err(SqlError::needs_cluster_version("this cairn command", FLOOR)
        .with_hint("Use a cairn command of the same release as the cluster."))
}
