//! What a catalog has taken from versions that are later than its own.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use keyspace::Timestamp;
use types::Oid;

use crate::descriptor::{Descriptor, Table};

/// It is empty in a committed catalog, and `Catalog::rebase` empties it. `Snapshot` is the catalog that contains it.
#[derive(Clone, Debug, Default)]
pub(super) struct Later<Snapshot> {
    /// The objects whose definitions come from a later version.
    pub definitions: OrdSet<Oid>,
    /// The catalog is a later one that `Catalog::shown_at` has set back to its version.
    pub is_shown_earlier: bool,
    /// The last version that was given to `Catalog::with_sequence_names_of`.
    pub sequence_names_version: Option<Timestamp>,
    /// The version whose privileges `Catalog::with_privileges_of` has applied.
    pub privileges_version: Option<Timestamp>,
    /// They were applied for a read AS OF SYSTEM TIME.
    pub is_historic: bool,
    /// The snapshot's own version of each table whose policies apply in addition to the later ones.
    pub earlier_policies: OrdMap<Oid, Table>,
    /// The catalog with the snapshot's own roles, if one has changed since.
    pub earlier_roles: Option<Arc<Snapshot>>,
    /// The relations and schemas that show data which the version of the privileges no longer has.
    pub lost_data: OrdSet<Oid>,
    /// The objects that are in another schema in the version of the privileges, each with that schema.
    pub moved: OrdMap<Oid, Descriptor>,
    /// The routines and views that have received a later body with their privileges.
    pub redefined: OrdSet<Oid>,
    /// The tables and routines whose code runs as another role than at the snapshot.
    pub reassigned: OrdSet<Oid>,
}
