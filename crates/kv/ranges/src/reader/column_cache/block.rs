//! The rows of a span in columns.

use std::sync::Arc;

use columnar::{BlockKeys, Column, ColumnSource};
use keyspace::{Key, Span, Timestamp};

use super::entries::Use;

/// The memory that keeping a block or a column costs beside its values.
pub(super) const OVERHEAD_BYTES: usize = 400;

/// Which rows a block has: those at a timestamp, after so many writes of this process to the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    pub at: Timestamp,
    pub writes: u64,
}

/// It is cheap to clone.
#[derive(Clone)]
pub struct SpanBlock {
    pub span: Span,
    pub version: Version,
    pub rows: usize,
    /// Only patches need them, so they stay in the file if that has the same version.
    pub keys: Option<Arc<BlockKeys>>,
    pub columns: Vec<CachedColumn>,
    /// It was much smaller than the limits of a block when it was read.
    pub is_small: bool,
}

#[derive(Clone)]
pub struct CachedColumn {
    pub source: ColumnSource,
    pub values: Arc<Column>,
    pub(super) last_use: Use,
}

impl SpanBlock {
    pub fn new(
        span: &Span,
        version: Version,
        keys: Arc<BlockKeys>,
        columns: Vec<CachedColumn>,
        is_small: bool,
    ) -> Self {
        // The bounds are copied, because they may be slices of a large request.
        let span = Span::new(Key::from(&span.start[..]), Key::from(&span.end[..]));
        SpanBlock { span, version, rows: keys.rows(), keys: Some(keys), columns, is_small }
    }

    pub fn column(&self, source: &ColumnSource) -> Option<&Arc<Column>> {
        self.columns.iter().find(|column| column.source == *source).map(|column| &column.values)
    }

    pub fn bytes(&self) -> usize {
        let keys = self.span.start.len() + self.span.end.len() + self.keys.as_ref().map_or(0, |keys| keys.bytes());
        OVERHEAD_BYTES + keys + self.columns.iter().map(CachedColumn::bytes).sum::<usize>()
    }
}

impl CachedColumn {
    /// `is_wanted` is false for a column that no scan has requested, and that was only decoded along with others.
    pub fn new(source: ColumnSource, values: Arc<Column>, is_wanted: bool) -> CachedColumn {
        CachedColumn { source, values, last_use: Use::of_new_column(is_wanted) }
    }

    /// The column for a patched block, at the same position in the eviction order as this one.
    pub fn with_values(&self, values: Arc<Column>) -> CachedColumn {
        CachedColumn { source: self.source.clone(), values, last_use: self.last_use }
    }

    pub(super) fn bytes(&self) -> usize {
        self.values.bytes() + OVERHEAD_BYTES
    }
}
