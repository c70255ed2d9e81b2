//! Turns the catalog of a backup into the descriptors that a restore creates. It is a pure function of that catalog, the
//! cluster's catalog and the scope, so it is evaluated both before the rows are loaded and when they are published.
//!
//! A whole cluster keeps its OIDs. A database or a table gets new ones, because the original may still exist.

mod casts;
mod cluster;
mod computations;
mod database;
mod dependencies;
mod exclusion;
mod foreign_roles;
mod lookup;
mod namesakes;
mod oids;
mod omissions;
mod restored;
mod roles;
pub(crate) mod scope;
mod stored_oids;
mod table;

use std::sync::Arc;

pub(crate) use self::restored::Restored;
use catalog::{Catalog, Descriptor, DescriptorKind, Mark, TableDescriptor};
use sqlstate::SqlResult;

pub(crate) use self::cluster::not_empty;
pub(crate) use self::exclusion::{Excluded, remove_databases};
use self::oids::Renumbering;
pub(crate) use self::oids::{commentable, highest_oid, translate};
use self::scope::Scope;
pub(crate) use self::stored_oids::foreign_oids;

/// New OIDs are consecutive from `first_oid` on. `is_foreign` is true for the backup of another cluster.
pub(crate) fn select(
    source: &Catalog,
    target: &Catalog,
    scope: &Scope,
    is_foreign: bool,
    first_oid: u32,
) -> SqlResult<Restored> {
    let source = &without_rewrites(source);
    let mut oids = Renumbering::new(source, target, first_oid);
    oids.is_foreign = is_foreign;
    // In its own cluster, a table is restored among the objects that its values name.
    oids.is_strict = (is_foreign || scope.database.is_some()) && !scope.keeps_oids;
    oids.replacements = roles::replacements(source, target, &scope.roles)?;
    let mut restored = match (&scope.database, &scope.table) {
        (Some(database), _) => database::select(oids, database),
        (_, Some(table)) => table::select(oids, table),
        (None, None) => cluster::select(source, target),
    }?;
    if !scope.roles.is_empty() {
        restored.descriptors.iter_mut().for_each(roles::merge_entries);
    }
    disconnect_subscriptions(&mut restored);
    Ok(restored)
}

/// Like [`select`] for the template of a new database. `source` is the cluster's own catalog, perhaps an earlier one.
pub(crate) fn select_template(
    source: &Catalog,
    target: &Catalog,
    scope: &Scope,
    first_oid: u32,
    replaces_plain_oids: bool,
) -> SqlResult<Restored> {
    let source = &without_rewrites(source);
    let mut oids = Renumbering::new(source, target, first_oid);
    (oids.is_same_cluster, oids.replaces_plain_oids) = (true, replaces_plain_oids);
    let mut copy = database::select(oids, scope.database.as_ref().expect("a template is a database"))?;
    // Large objects keep their roles.
    copy.roles.clear();
    Ok(copy)
}

/// Jobs are not restored, so a table that is being rewritten is taken as it was before.
fn without_rewrites(source: &Catalog) -> Catalog {
    let mut catalog = source.clone();
    for table in source.marked_relations(Mark::Rewritten) {
        let Some(rewrite) = &table.rewrite else { continue };
        catalog.put(source.base(), TableDescriptor { rewrite: None, ..TableDescriptor::clone(table) }.into());
        for (sequence, _) in &rewrite.sequences {
            if catalog.dependents(catalog::ObjectId::Relation(*sequence)).is_empty() {
                catalog.remove(DescriptorKind::Relation, *sequence);
            }
        }
    }
    catalog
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
