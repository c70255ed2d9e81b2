//! What a call of a routine returns.

use std::collections::VecDeque;
use std::sync::Arc;

use sqlstate::SqlResult;
use types::{Attribute, Datum, RowType};

use crate::spill::{LastBlock, SpillResources, Spool};

pub enum RoutineResult {
    /// At most one row.
    Value(Option<Datum>),
    Set(Box<ReturnedRows>),
}

/// The value of each row of a set. They stay charged to the statement, or in a temporary file, until they have been read.
#[derive(Default)]
pub struct ReturnedRows {
    values: Spool,
    /// The versions of the composite type, each with the position of its first row. A routine can alter the type between two
    /// rows, and a temporary file does not record the version.
    versions: VecDeque<(usize, RowType)>,
    read: usize,
    last_block: LastBlock,
}

impl RoutineResult {
    /// The value of a routine that returns no set; NULL if it has returned no row.
    pub fn into_value(mut self) -> SqlResult<Datum> {
        self.next().unwrap_or(Ok(Datum::Null))
    }

    /// Whether no row is in a file, and a set has at most this size.
    pub(crate) fn is_in_memory_within(&self, bytes_max: usize) -> bool {
        match self {
            RoutineResult::Value(_) => true,
            RoutineResult::Set(rows) => rows.values.bytes_in_memory().is_some_and(|bytes| bytes <= bytes_max),
        }
    }
}

impl Iterator for RoutineResult {
    type Item = SqlResult<Datum>;

    fn next(&mut self) -> Option<SqlResult<Datum>> {
        match self {
            RoutineResult::Value(value) => value.take().map(Ok),
            RoutineResult::Set(rows) => (rows.read < rows.values.len()).then(|| rows.read_next()),
        }
    }
}

impl ReturnedRows {
    pub fn push(&mut self, resources: &dyn SpillResources, value: Datum) -> SqlResult<()> {
        if let Datum::Record(row) = &value
            && row.row_type.ty.is_composite()
            && self.versions.back().is_none_or(|(_, last)| !is_same_version(last, &row.row_type))
        {
            self.versions.push_back((self.values.len(), row.row_type.clone()));
        }
        self.values.push(resources, [value])
    }

    fn read_next(&mut self) -> SqlResult<Datum> {
        let mut value = self.values.row_near(self.read, &mut self.last_block)?[0].clone();
        if self.versions.get(1).is_some_and(|(first, _)| *first == self.read) {
            self.versions.pop_front();
        }
        if let (Datum::Record(row), Some((_, version))) = (&mut value, self.versions.front())
            && row.row_type.ty == version.ty
            && row.row_type.attributes_as(version.ty).is_none()
        {
            Arc::make_mut(row).row_type = version.clone();
        }
        self.read += 1;
        Ok(value)
    }
}

fn is_same_version(last: &RowType, next: &RowType) -> bool {
    let identity = |attribute: &Attribute| (attribute.id, attribute.value_type);
    let (last, next) =
        (last.attributes_as(next.ty).unwrap_or_default(), next.attributes_as(next.ty).unwrap_or_default());
    last.iter().map(identity).eq(next.iter().map(identity))
}
