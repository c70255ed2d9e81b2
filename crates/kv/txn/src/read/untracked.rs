//! Reads that stay out of the read set.

use keyspace::Span;

use crate::Reads;
use crate::state::Core;

/// While this exists, reads in some spans stay out of the read set: [`Reads::untracked`].
pub struct Untracked<'t> {
    core: &'t Core,
    /// Spans that were untracked before.
    depth: usize,
}

impl<'t> Reads<'t> {
    /// For reading the candidates of `SKIP LOCKED`. The rows that are then locked enter the read set.
    pub fn untracked(self, spans: &[Span]) -> Untracked<'t> {
        let core = &**self.core();
        Untracked { core, depth: core.state.lock().reads.begin_untracked(spans) }
    }
}

impl Drop for Untracked<'_> {
    fn drop(&mut self) {
        self.core.state.lock().reads.end_untracked(self.depth);
    }
}
