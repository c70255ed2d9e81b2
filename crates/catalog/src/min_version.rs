//! Relations that only newer builds can use.
//!
//! A reader skips fields that it does not know, so it would silently ignore a feature that it lacks. A relation therefore
//! records the cluster version that its features need, and a build that does not know that version refuses to use it.
//! The rest of the catalog stays usable.

use expr::Oid;

use super::record::{Record, record};
use super::{RelationKind, TableDescriptor};
use crate::SqlError;
use crate::SqlResult;

/// The newest cluster version (`placement::version`) whose relations this build understands.
const SUPPORTED: u32 = 3;

/// A build that knows only earlier versions would take a sharded index for a plain one, and miss its rows.
pub const SHARDED_SINCE: u32 = 2;

impl TableDescriptor {
    /// Fails with 0A000 if the relation needs a newer build.
    pub fn check_supported(&self) -> SqlResult<()> {
        let Some(version) = self.min_version.filter(|version| *version > SUPPORTED) else { return Ok(()) };
        Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("relation \"{}\" requires cluster version {version}", self.name),
        )
        .with_detail(format!("This node supports versions up to {SUPPORTED}."))
        .with_hint("Upgrade this node."))
    }

    /// Raises `min_version` to what the relation's features need.
    pub fn record_min_version(&mut self) {
        let is_sharded = self.indexes.iter().any(|index| index.shards.is_some());
        self.min_version = self.min_version.max(is_sharded.then_some(SHARDED_SINCE));
    }
}

/// The fields of a relation that keep their meaning in every version.
struct Header {
    min_version: u32,
    oid: Oid,
    database: Oid,
    schema: Oid,
    name: String,
    owner: Oid,
}

record!(Header { 0 min_version, 1 oid, 2 database, 3 schema, 4 name, 5 owner });

/// Stands in for a relation that cannot be decoded because it is too new. It has a name and no storage.
pub(super) fn placeholder(record: &[u8]) -> Option<TableDescriptor> {
    let header = Header::read(record).filter(|header| header.min_version > SUPPORTED)?;
    let kind = RelationKind::View { definition: "SELECT".to_owned(), depends_on: Vec::new() };
    let empty = TableDescriptor::empty(header.oid, header.database, header.schema, &header.name, kind);
    Some(TableDescriptor { owner: header.owner, min_version: Some(header.min_version), ..empty })
}
