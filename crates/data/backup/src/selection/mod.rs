//! Turns the catalog of a backup into the descriptors that a restore creates. It is a pure function of that catalog, the
//! cluster's catalog and the scope, so it is evaluated both before the rows are loaded and when they are published.
//!
//! A whole cluster keeps its OIDs. A database or a table gets new ones, because the original may still exist.

mod cluster;
mod database;
mod dependencies;
mod oids;
pub(crate) mod scope;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{Catalog, DatabaseDescriptor, Descriptor, DescriptorId};
use sqlstate::{SqlError, SqlResult};

use self::oids::Renumbering;
pub(crate) use self::oids::{highest_oid, translate};
use self::scope::Scope;

#[derive(Default)]
pub(crate) struct Restored {
    /// Relations still have the storage ids of the backup.
    pub descriptors: Vec<Descriptor>,
    /// The initial objects of an empty cluster, which the restore deletes.
    pub replaced: Vec<Descriptor>,
    /// The cluster's objects that the new ones refer to.
    pub referenced: BTreeSet<DescriptorId>,
    /// See [`RestorePlan::types`](crate::protocol::RestorePlan::types).
    pub types: BTreeMap<u32, u32>,
    /// How many new OIDs it uses.
    pub oid_count: u32,
    /// What was left out, for the job's result.
    pub omissions: Vec<String>,
}

/// New OIDs are consecutive from `first_oid` on.
pub(crate) fn select(source: &Catalog, target: &Catalog, scope: &Scope, first_oid: u32) -> SqlResult<Restored> {
    let oids = Renumbering::new(source, target, first_oid);
    let mut restored = match (&scope.database, &scope.table) {
        (Some(database), _) => database::select(oids, database),
        (_, Some(table)) => table::select(oids, table),
        (None, None) => cluster::select(source, target),
    }?;
    disconnect_subscriptions(&mut restored);
    Ok(restored)
}

/// The slot of a subscription has moved on since the backup, and may still belong to the original.
fn disconnect_subscriptions(restored: &mut Restored) {
    for descriptor in &mut restored.descriptors {
        if let Descriptor::Subscription(subscription) = descriptor {
            let subscription = Arc::make_mut(subscription);
            (subscription.enabled, subscription.slot, subscription.skip_lsn) = (false, None, None);
            subscription.tables.clear();
            restored.omissions.push(format!("the slot and the tables of subscription \"{}\"", subscription.name));
        }
    }
}

fn source_database<'c>(source: &'c Catalog, name: &str) -> SqlResult<&'c DatabaseDescriptor> {
    source.database(name).map(|database| &**database).ok_or_else(|| {
        SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist in the backup"))
            .with_hint(EARLIER_TIME)
    })
}

const EARLIER_TIME: &str = "If it was dropped, restore as of a time before that.";

/// For example `relation "orders"`.
fn describe(descriptor: &Descriptor) -> String {
    let name = descriptor.names().into_iter().next().map(|entry| entry.name).unwrap_or_default();
    format!("{} \"{name}\"", format!("{:?}", descriptor.kind()).to_lowercase())
}
