//! The delta of an operator that stores nothing: its rows at the new timestamp, less those at the old one, for the part of its
//! input that the changes concern.
//!
//! The planner has broken all ties, so the query at the old timestamp returns the rows that were once passed on.

use std::collections::BTreeMap;

use functions::Expr;
use planner::optimise::incremental::{Query, Step, SubqueryLink};
use sqlstate::SqlResult;
use types::Row;

use super::bag::{Bag, identity, select};
use super::reader::{Cursor, Reader};
use crate::Context;

/// An operator at one timestamp. Its rows enter the delta with `sign`.
pub(super) struct StepAt<'a> {
    pub reader: &'a Reader<'a>,
    pub step: &'a Step,
    pub sign: i64,
}

impl StepAt<'_> {
    /// Adds the rows of the groups that have a changed row.
    pub async fn add_groups(&self, input: &Bag, delta: &mut Bag) -> SqlResult<()> {
        let rows: Vec<&Row> = input.entries().map(|(row, _)| row).collect();
        let values = key_values(&self.reader.ctx, &self.step.group_keys(), &rows).await?;
        self.add(self.reader.circuit.groups(self.step, &values), 1, delta).await
    }

    /// Adds the results for the outer rows that have changed, or whose subquery can see a changed row.
    pub async fn add_rows(&self, links: &[SubqueryLink], inputs: &[Bag], delta: &mut Bag) -> SqlResult<()> {
        let (circuit, step) = (self.reader.circuit, self.step);
        let mut changed: Vec<(&SubqueryLink, Vec<Row>)> = Vec::new();
        for (link, input) in links.iter().zip(&inputs[1..]) {
            let keys: BTreeMap<Vec<u8>, Row> =
                input.entries().map(|(row, _)| select(row, &link.keys)).map(|key| (identity(&key), key)).collect();
            if !keys.is_empty() {
                changed.push((link, keys.into_values().collect()));
            }
        }
        if changed.iter().any(|(link, _)| link.concerns_all_rows()) {
            return self.add(circuit.rows(step), 1, delta).await;
        }
        for count in 1..=changed.len() {
            self.add(circuit.affected(step, &changed[..count]), 1, delta).await?;
        }
        let mut by_copies: BTreeMap<i64, Vec<Row>> = BTreeMap::new();
        for (row, weight) in inputs[0].entries() {
            if weight.signum() == self.sign {
                by_copies.entry(weight.abs()).or_default().push(row.clone());
            }
        }
        for (copies, rows) in by_copies {
            self.add(circuit.unaffected(step, &rows, &changed), copies, delta).await?;
        }
        Ok(())
    }

    async fn add(&self, query: Query, copies: i64, delta: &mut Bag) -> SqlResult<()> {
        let mut cursor = Cursor::open(&self.reader.ctx, query)?;
        while let Some(rows) = cursor.next_rows().await? {
            for row in rows {
                delta.add(row, copies * self.sign)?;
            }
        }
        Ok(())
    }
}

/// For each key, the values that it has in these rows.
pub(super) async fn key_values(ctx: &Context, keys: &[Expr], rows: &[&Row]) -> SqlResult<Vec<Row>> {
    let mut all = Vec::with_capacity(keys.len());
    for key in keys {
        let mut values = BTreeMap::new();
        for row in rows {
            let value = ctx.value(key, row).await?;
            values.insert(identity(std::slice::from_ref(&value)), value);
        }
        all.push(values.into_values().collect());
    }
    Ok(all)
}
