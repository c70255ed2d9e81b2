//! One round of maintenance: passes the changes of the sources through the circuit, and into the view.

use catalog::Table;
use env::BoxFuture;
use planner::optimise::incremental::{Step, StepKind};
use sqlstate::SqlResult;

use super::bag::Bag;
use super::groups::{Groups, require_certain_lookups};
use super::join::{self, JoinAt};
use super::reader::{Reader, SIGNS};
use super::recompute::StepAt;
use super::row_changes::RowChanges;
use super::{rows, source};
use crate::Context;

/// Updates the rows and the state of a view in the transaction of `ctx`. `readers` are at the old and the new timestamp.
pub fn apply<'a>(
    ctx: &'a Context,
    view: &'a Table,
    readers: &'a [Reader<'a>; 2],
    changes: &'a RowChanges,
) -> BoxFuture<'a, SqlResult<()>> {
    Box::pin(async move {
        let (old, new) = (readers[0].circuit, readers[1].circuit);
        assert!(old.signature == new.signature, "both timestamps have the same operators");
        let round = Round { ctx: &ctx.without_clock(), view, readers, changes };
        let delta = delta_of(&round, &old.root, &new.root).await?;
        rows::store(ctx, view, new.key.as_deref(), &delta, false).await
    })
}

struct Round<'a> {
    ctx: &'a Context,
    view: &'a Table,
    readers: &'a [Reader<'a>; 2],
    changes: &'a RowChanges,
}

/// `old` and `new` are one operator under the catalogs of the two timestamps, whose tables may differ in columns and indexes.
fn delta_of<'a>(round: &'a Round<'a>, old: &'a Step, new: &'a Step) -> BoxFuture<'a, SqlResult<Bag>> {
    Box::pin(async move {
        let (ctx, [then, now]) = (round.ctx, round.readers);
        let (mut inputs, mut delta) = (Vec::with_capacity(new.inputs.len()), Bag::new(ctx));
        for (old, new) in old.inputs.iter().zip(&new.inputs) {
            inputs.push(delta_of(round, old, new).await?);
        }
        let is_unchanged = inputs.iter().all(Bag::is_empty);
        match (&old.kind, &new.kind) {
            (StepKind::Source(old), StepKind::Source(new)) => {
                source::add_delta(round.readers, [&old[..], &new[..]], round.changes, &mut delta).await?;
            }
            _ if is_unchanged => {}
            (_, StepKind::Map(mapping)) => delta = inputs[0].map(ctx, mapping).await?,
            (_, StepKind::Union) => inputs.iter().try_for_each(|input| delta.add_all(input, 1))?,
            (_, StepKind::Group(grouping)) => {
                Groups::new(ctx, round.view, grouping).update(&inputs[0], Some((now, new, &mut delta))).await?;
            }
            (_, StepKind::PerGroup | StepKind::PerRow(_)) => {
                require_certain_lookups(ctx, round.view, new).await?;
                for (reader, step, sign) in [(then, old, SIGNS[0]), (now, new, SIGNS[1])] {
                    let at = StepAt { reader, step, sign };
                    match &step.kind {
                        StepKind::PerRow(links) => at.add_rows(links, &inputs, &mut delta).await?,
                        _ => at.add_groups(&inputs[0], &mut delta).await?,
                    }
                }
            }
            (StepKind::Join(old_join), StepKind::Join(new_join)) => {
                let joins = [
                    JoinAt { reader: then, step: old, join: old_join },
                    JoinAt { reader: now, step: new, join: new_join },
                ];
                for (side, input) in new.inputs.iter().enumerate() {
                    if joins[1].looks_up(side, &inputs) {
                        require_certain_lookups(ctx, round.view, input).await?;
                    }
                }
                join::add_delta(&joins, &inputs, &mut delta).await?;
            }
            (_, StepKind::Source(_) | StepKind::Join(_)) => unreachable!("both timestamps have the same operators"),
        }
        Ok(delta)
    })
}
