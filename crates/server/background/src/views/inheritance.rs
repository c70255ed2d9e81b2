//! The first round of a view in a new branch.
//!
//! The view inherits the rows and the state of its parent's view, which was a moment behind its sources at the snapshot. This
//! round applies the remaining changes from the parent's history. The view then equals its query at the beginning of the branch.

use catalog::Table;
use executor::Context;
use executor::incremental::{self, Progress, RowChanges, ViewPlan};
use gateway::Server;
use keyspace::{TableId, Timestamp};
use planner::optimise::incremental::{Step, StepKind};
use sql::session::JobSession;
use sqlstate::SqlResult;
use types::{Oid, SqlType};

/// `None` if the view has no state from which it can continue.
pub(super) async fn continue_from_parent(
    server: &Server,
    session: &JobSession,
    ctx: &Context,
    view: &Table,
) -> SqlResult<Option<Progress>> {
    let (client, present) = (&server.config.txn, &ctx.shared.catalog);
    session.lock_for_writing(present, view).await?;
    let Some((created, storage)) = Progress::lock_inherited(ctx, view).await?.zip(view.storage()) else {
        return Ok(None);
    };
    let Some(link) = ctx.txn().link(storage).await? else { return Ok(None) };
    let (base, at) = (Some(TableId(link.bases[0].storage)), Timestamp(link.bases[0].at));
    let (of_parent, of_branch) = (server.catalog_as_of(at).await?, server.catalog_as_of(created).await?);
    let original = of_parent.relations(Oid(link.parent)).into_iter().find(|it| it.storage() == base).cloned();
    let Some((original, copy)) = original.zip(of_branch.table(view.oid).cloned()) else { return Ok(None) };
    let Some(mut progress) = Progress::read_at(client, at, &original).await? else { return Ok(None) };

    let after = progress.at;
    let old = ViewPlan::new(ctx, server.catalog_as_of(after).await?, &original)?;
    let (new, own) = (ViewPlan::new(ctx, of_parent, &original)?, ViewPlan::new(ctx, of_branch, &copy)?);
    if !progress.fits(&old.circuit)
        || old.circuit.signature != new.circuit.signature
        || stores_oids(ctx, &own.circuit.root)
    {
        return Ok(None);
    }
    let readers = [old.reader_at(ctx, client, after).await?, new.reader_at(ctx, client, at).await?];
    let changes = RowChanges::read(ctx, client, view, (&old.circuit, &new.circuit), (after, at)).await?;
    if !changes.is_empty() || old.circuit.member_signatures != new.circuit.member_signatures {
        // The parent's functions run, and the names in their bodies lead to those of the branch.
        if !new.circuit.has_functions_of(present) || !own.circuit.has_functions_of(present) {
            return Ok(None);
        }
        let _ban = session.ban_table_reads();
        incremental::apply(ctx, view, &readers, &changes).await?;
    }
    progress.advance(ctx, view, &own.circuit, created)?;
    Ok(Some(progress))
}

/// Whether the rows or the state of a view may contain OIDs. Those differ in a branch, and so do the hashes in its keys.
fn stores_oids(ctx: &Context, root: &Step) -> bool {
    let (mut types, mut steps) = (root.types.clone(), vec![root]);
    while let Some(step) = steps.pop() {
        if let StepKind::Group(grouping) = &step.kind {
            types.extend(&step.types);
            types.extend(grouping.folds.iter().filter(|fold| fold.is_distinct).map(|fold| fold.argument.ty()));
        }
        steps.extend(&step.inputs);
    }
    // A value of a user-defined type begins with the OID of its type.
    let has_oids = |ty: SqlType| {
        let element = ty.element().unwrap_or(ty).base();
        ty.user_id().is_some() || element.is_row() || element.is_reg() || element == SqlType::OID
    };
    types.into_iter().any(|ty| has_oids(ctx.eval().erase_domain(ty).unwrap_or(ty)))
}
