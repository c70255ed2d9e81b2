//! ALTER TABLE … REPLICA IDENTITY: which columns identify a row in a stream of changes.

use catalog::{IndexState, ReplicaIdentity, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, ReplicaIdentityClause};
use types::Oid;

use crate::relation::index::define;

pub fn set(table: &mut TableDescriptor, clause: &ReplicaIdentityClause) -> SqlResult<()> {
    (table.replica_identity, table.replica_index) = match clause {
        ReplicaIdentityClause::Default => (None, None),
        ReplicaIdentityClause::Full => (Some(ReplicaIdentity::Full), None),
        ReplicaIdentityClause::Nothing => (Some(ReplicaIdentity::Nothing), None),
        ReplicaIdentityClause::Index(name) => (Some(ReplicaIdentity::Index), Some(usable_index(table, name)?)),
    };
    Ok(())
}

fn usable_index(table: &TableDescriptor, name: &Name) -> SqlResult<Oid> {
    let index = define::named(table, name)?;
    if !index.unique && !index.without_overlaps {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("cannot use non-unique index \"{name}\" as replica identity"),
        ));
    }
    let flaws = [
        (index.deferrable, "non-immediate"),
        (!index.expressions.is_empty(), "expression"),
        (index.predicate.is_some(), "partial"),
    ];
    if let Some((_, flaw)) = flaws.into_iter().find(|(applies, _)| *applies) {
        let message = format!("cannot use {flaw} index \"{name}\" as replica identity");
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    // pg_dump chooses a partitioned index before it attaches the indexes of the partitions.
    if index.state == IndexState::WriteOnly && table.stores_rows() {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot use invalid index \"{name}\" as replica identity"),
        ));
    }
    match index.columns.iter().filter_map(|key| table.column(key.column)).find(|column| !column.not_null) {
        None => Ok(index.oid),
        Some(column) => {
            let column = &column.name;
            let message =
                format!("index \"{name}\" cannot be used as replica identity because column \"{column}\" is nullable");
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
        }
    }
}
