//! The copies that a SERIALIZABLE transaction has made, and which of their reads its commit must refresh (protocol.md, rule 53).
//!
//! A change to what the copy's query has read fails the commit only if:
//!
//! * the query itself writes to an existing table;
//! * the transaction writes to the changed table, or afterwards locks it against writers;
//! * the transaction reads the copy and writes to any existing table. Building an index of the copy is no read.

use keyspace::{Span, Timestamp};

use crate::CommandId;

/// The reads of further copies stay in the read set, which bounds their memory.
const COPIES_MAX: usize = 1024;

/// The result of a query, stored in a span that the transaction owns.
#[derive(Clone, Debug)]
pub(crate) struct QueryCopy {
    command: CommandId,
    pub read_at: Timestamp,
    /// Ordered and disjoint. Each is paired with true if the transaction has locked its table since.
    sources: Vec<(Span, bool)>,
    target: Span,
    was_read: bool,
}

impl QueryCopy {
    pub fn sources(&self) -> impl Iterator<Item = &Span> {
        self.sources.iter().map(|(source, _)| source)
    }

    /// Divides the sources into those on which other work of the transaction may depend, and the rest. `written` are the
    /// existing tables that the transaction changes.
    pub fn divide_sources(&self, written: &[Span]) -> (Vec<Span>, Vec<Span>) {
        let (mut relied_on, mut rest) = (Vec::new(), Vec::new());
        for (source, is_locked) in &self.sources {
            let matters = *is_locked || written.iter().any(|table| self.was_read || table.overlaps(source));
            let side = if matters { &mut relied_on } else { &mut rest };
            side.push(source.clone());
        }
        (relied_on, rest)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Copies(Vec<QueryCopy>);

impl Copies {
    pub fn list(&self) -> &[QueryCopy] {
        &self.0
    }

    pub fn is_full(&self) -> bool {
        self.0.len() >= COPIES_MAX
    }

    pub fn add(&mut self, command: CommandId, read_at: Timestamp, sources: Vec<Span>, target: Span, was_read: bool) {
        if !sources.is_empty() {
            let sources = sources.into_iter().map(|source| (source, false)).collect();
            self.0.push(QueryCopy { command, read_at, sources, target, was_read });
        }
    }

    /// Records a read that begins at `key`.
    pub fn note_read(&mut self, key: &[u8]) {
        self.0.iter_mut().for_each(|copy| copy.was_read |= copy.target.contains(key));
    }

    pub fn is_unread(&self, target: &Span) -> bool {
        self.0.iter().any(|copy| copy.target == *target && !copy.was_read)
    }

    pub fn forget_reads(&mut self, target: &Span) {
        self.0.iter_mut().filter(|copy| copy.target == *target).for_each(|copy| copy.was_read = false);
    }

    pub fn note_locked(&mut self, table: &Span) {
        for (source, is_locked) in self.0.iter_mut().flat_map(|copy| &mut copy.sources) {
            *is_locked |= source.overlaps(table);
        }
    }

    /// Forgets the copies of a statement that restarts.
    pub fn restart(&mut self, from: CommandId) {
        self.0.retain(|copy| copy.command < from);
    }
}
