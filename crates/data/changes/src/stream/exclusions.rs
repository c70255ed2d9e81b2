//! Finds the changes that collide under an exclusion constraint.
//!
//! Rows that agree in the parts that are compared by equality share one key, as if they all collided. Comparing their old and
//! new values in pairs shows that most do not, so that their updates need not be split.
//!
//! Above 500 changed rows the pairs are not compared, and all updates that share a key count as swaps.

use std::collections::BTreeMap;

use catalog::IndexDescriptor;
use functions::Expr;
use sqlstate::SqlResult;
use types::{Row, SqlType};

use super::constraints::{Effect, Effects, index_row, unique_key};
use super::sorter::Record;
use super::source::TableSource;

/// The most old and new rows that are compared. The work grows with the square of their number.
const ROWS_MAX: usize = 1000;

/// For each key, the pairs of a change that frees a value and another one that needs it freed.
pub(super) type Collisions = BTreeMap<u64, Vec<(usize, usize)>>;

#[derive(Default)]
pub(super) struct Exclusions<'s> {
    groups: BTreeMap<u64, Group<'s>>,
    rows: usize,
}

/// The changes that free or take one key.
struct Group<'s> {
    source: &'s TableSource,
    index: &'s IndexDescriptor,
    /// The old and the new index rows, each with the number of its change. One that is unknown collides with all others.
    rows: [Vec<(usize, Option<Row>)>; 2],
}

impl<'s> Exclusions<'s> {
    pub fn add(&mut self, change: usize, source: &'s TableSource, record: &Record, effects: &Effects) -> SqlResult<()> {
        if self.rows > ROWS_MAX {
            return Ok(());
        }
        for index in source.table.indexes.iter().filter(|index| !index.exclusion.is_empty()) {
            for (side, row) in source.rows_of(record)?.into_iter().enumerate() {
                let Some(row) = row else { continue };
                let Some(key) = unique_key(source, index, &row).map(|key| key.hash_in(index)) else { continue };
                if effects.contains(&(key, [Effect::Frees, Effect::Takes][side])) {
                    let group =
                        self.groups.entry(key).or_insert_with(|| Group { source, index, rows: Default::default() });
                    let row = index_row(source, index, &row).filter(|_| group.source.storage == source.storage);
                    group.rows[side].push((change, row));
                    self.rows += 1;
                }
            }
        }
        Ok(())
    }

    /// It lacks the keys whose rows could not be compared.
    pub fn collisions(&self) -> Collisions {
        let groups = self.groups.iter().filter(|_| self.rows <= ROWS_MAX);
        groups.filter_map(|(key, group)| Some((*key, group.collisions()?))).collect()
    }
}

impl Group<'_> {
    fn collisions(&self) -> Option<Vec<(usize, usize)>> {
        let (conditions, [olds, news], mut pairs) = (self.conditions()?, &self.rows, Vec::new());
        self.source.with_context(|ctx| {
            let collide = |(old, new): (&Row, &Row)| {
                let both: Row = [&old[..], &new[..]].concat();
                conditions.iter().all(|condition| !matches!(condition.eval_bool(&both, ctx), Ok(Some(false))))
            };
            for (frees, old) in olds {
                let colliding = news
                    .iter()
                    .filter(|(takes, new)| takes != frees && old.as_ref().zip(new.as_ref()).is_none_or(collide));
                pairs.extend(colliding.map(|(takes, _)| (*frees, *takes)));
            }
        });
        Some(pairs)
    }

    /// The operators other than `=`, over two index rows side by side.
    fn conditions(&self) -> Option<Vec<Expr>> {
        let (format, mut conditions) = (self.source.format().ok()?.index(self.index.id)?, Vec::new());
        for (oid, (position, ty)) in self.index.exclusion.iter().zip(&format.parts) {
            let operator = types::operators::by_oid(*oid)?;
            if operator.name != "=" {
                let args = [*position, format.index_row_width + position].map(|index| Expr::Column { index, ty: *ty });
                conditions.push(Expr::Call { function: operator.function, args: args.into(), ty: SqlType::BOOL });
            }
        }
        Some(conditions)
    }
}
