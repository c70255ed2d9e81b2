//! Foreign keys that a function or trigger adds while a statement changes the referenced table.
//!
//! The statement's plan has no action for them. A child that is written after its parent has gone fails its own check, so it is
//! enough to look for children when the change of the parent is stored.

use std::sync::Arc;

use catalog::{Catalog, ForeignKeyDescriptor};
use sqlstate::{SqlError, SqlResult};
use types::Row;

use super::children::Children;
use crate::Context;
use crate::hash_key::has_null;
use crate::write::change::{Change, differ};
use crate::write::plan::ForeignKey;

/// Fails if stored changes of one table take a parent from a key that only `catalog` has.
pub(in crate::write) async fn check(ctx: &Context, catalog: Arc<Catalog>, changes: &[Change]) -> SqlResult<()> {
    let Some(parent) = catalog.table(changes[0].plan.table.oid).filter(|_| !ctx.is_replica()) else { return Ok(()) };
    let acts = |key: &ForeignKeyDescriptor| {
        key.target == parent.oid && !key.not_enforced && (!parent.foreign_keys_disabled || key.enabled_on_target)
    };
    for oid in &parent.referenced_by {
        let Some(child) = catalog.table(*oid).filter(|child| child.stores_rows()) else { continue };
        for key in &child.foreign_keys {
            let planned = ctx.shared.catalog.table(*oid).and_then(|child| child.foreign_key(key.oid));
            if acts(key) && !planned.is_some_and(acts) {
                let ctx = ctx.with_catalog(catalog.clone());
                let key = ForeignKey::new(&ctx, child, key)?;
                check_key(&ctx, &key, changes).await?;
            }
        }
    }
    Ok(())
}

async fn check_key(ctx: &Context, key: &ForeignKey, changes: &[Change]) -> SqlResult<()> {
    let (mut lost, mut has_action) = (Vec::<Row>::new(), false);
    for change in changes {
        let new = change.new.as_ref().or(change.moved_to.as_ref().filter(|_| key.declared.is_some()));
        if let Some(old) = &change.old
            && new.is_none_or(|new| differ(old, new, &key.parent.columns))
        {
            lost.push(key.parent.values(old));
            has_action |= key.writes_children(new.is_some());
        }
    }
    lost.retain(|values| !has_null(values));
    if !has_action {
        return key.check_no_action(ctx, &lost).await;
    }
    match Children::first_parent(ctx, key, &lost).await? {
        Some(_) => Err(SqlError::not_supported("an action of a foreign key that was added during the statement")),
        None => Ok(()),
    }
}
