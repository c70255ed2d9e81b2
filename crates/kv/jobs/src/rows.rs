//! The keys of the jobs table, which is in the system range.

use keyspace::encoding::put_uint;
use keyspace::{IndexId, Key, Span, TableId, index_span};

const JOBS: TableId = TableId(30);

/// The indexes of the table. Each has the job id as its key.
#[derive(Clone, Copy)]
pub(crate) enum Index {
    /// Unfinished jobs. Every node polls this index, so finished ones move out of it.
    Active = 1,
    Finished = 2,
    /// The arguments of unfinished jobs.
    Details = 3,
    /// One row, with the id 0: the last id that was allocated.
    LastId = 4,
}

impl Index {
    pub fn span(self) -> Span {
        index_span(JOBS, IndexId(self as u64))
    }

    pub fn key(self, job: u64) -> Key {
        let mut key = self.span().start.to_vec();
        put_uint(&mut key, job);
        key.into()
    }
}
