//! The right input of a merge join.
//!
//! Both inputs ascend by one of the keys, so only the right rows around the current left row need to be in memory. They are
//! read in sections that end between two values of that key, and each section is joined like a whole input. From a section
//! that does not fit into memory on, the join is a partitioned hash join.

use sqlstate::SqlResult;
use types::{Datum, SqlType, compare};

use super::spec::JoinSpec;
use super::table::JoinTable;
use crate::spill::WorkMemory;
use crate::{Batch, Context, Operator};

pub struct Sections {
    /// The position and type of the key by which the inputs ascend.
    key: usize,
    ty: SqlType,
    /// The first rows of the next section, with their keys. Empty once the input has ended.
    next: (Batch, Batch),
}

pub enum Section {
    Whole(Box<JoinTable>),
    /// The rows that have been read of a section that is too large.
    Partial(Batch),
}

impl Sections {
    /// `None` for a join whose inputs are not sorted, or are partitions.
    pub fn of(spec: &JoinSpec) -> Option<Sections> {
        let key = spec.node.equal.iter().position(|key| key.is_sorted).filter(|_| spec.level == 0)?;
        Some(Sections { key, ty: spec.right_keys[key].ty(), next: Default::default() })
    }

    /// The number of leading rows of `keys` whose matches are all in the current section or an earlier one.
    pub fn served(&self, keys: &Batch) -> usize {
        self.next.1.iter().next().map_or(keys.len(), |first| self.count_below(keys, &first[self.key]))
    }

    fn count_below(&self, keys: &Batch, bound: &Datum) -> usize {
        keys.partition_point(|key| compare(&key[self.key], bound, self.ty).is_lt())
    }

    pub async fn read(
        &mut self,
        ctx: &Context,
        spec: &JoinSpec,
        right: &mut dyn Operator,
        memory: &mut WorkMemory,
    ) -> SqlResult<Section> {
        let (mut table, (rows, keys)) = (JoinTable::new(spec.key_types(), false), std::mem::take(&mut self.next));
        table.append(rows, &keys);
        while self.next.0.is_empty()
            && let Some(mut rows) = right.next(ctx).await?
        {
            let mut keys = spec.evaluator.batch(ctx, &spec.right_keys, &rows).await?;
            // The last value may continue in the next batch.
            let complete = self.count_below(&keys, &keys.row(keys.len() - 1)[self.key]);
            if complete > 0 {
                self.next = (rows.split_off(complete), keys.split_off(complete));
            }
            table.append(rows, &keys);
            if !memory.fits(table.bytes()) && complete == 0 {
                return Ok(Section::Partial(table.into_rows()));
            }
        }
        table.finish(ctx).await?;
        Ok(Section::Whole(Box::new(table)))
    }
}
