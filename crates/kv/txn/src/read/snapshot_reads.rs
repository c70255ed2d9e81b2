//! Long reads of schema changes that need one snapshot, but need not be repeatable at the commit (protocol.md, rule 53).
//!
//! A schema change commits at a fresh timestamp. Under SERIALIZABLE, any concurrent write to a table that it has scanned
//! would fail its refresh, on every attempt. The other levels have no read set, so nothing here concerns them.
//!
//! A validation stays true because writers enforce the constraint. A copy is older than its commit, which no serial
//! order of whole transactions may explain. Locking its sources instead would stop their writers for the whole query.

use keyspace::{Span, system_span};

use crate::state::Core;
use crate::{Isolation, Reads};

/// Collects reads that may leave the read set. They stay if it is dropped, as after an error, or if the transaction
/// writes to an existing table meanwhile.
#[must_use]
pub struct SnapshotReads<'t>(Option<&'t Core>);

impl<'t> Reads<'t> {
    /// Within another such guard, the reads belong to the outer one.
    pub fn snapshot_reads(self) -> SnapshotReads<'t> {
        let core = &**self.core();
        let state = &mut *core.state.lock();
        if core.modes.isolation() != Isolation::Serializable
            || state.reads.is_provisional()
            || state.dependencies.copies.is_full()
        {
            return SnapshotReads(None);
        }
        state.reads.begin_provisional();
        SnapshotReads(Some(core))
    }

    /// Runs `work`, which reads `table` only to derive an index of it. If the table is a copy, the index is part of it, and no
    /// other write can depend on these reads. An error may show rows, so the reads then count.
    pub async fn derive_from<T, E>(self, table: Span, work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let is_unread = self.core().state.lock().dependencies.copies.is_unread(&table);
        let result = work.await?;
        if is_unread {
            self.core().state.lock().dependencies.copies.forget_reads(&table);
        }
        Ok(result)
    }

    /// Counts the replacement of a table's storage as a write to that table, although the new storage is owned.
    pub fn note_replaced_table(self, storage: Span) {
        let state = &mut *self.core().state.lock();
        if !state.owned.contains_span(&storage) {
            state.dependencies.replaced_tables.push(storage);
        }
    }

    /// Makes the commit fail if what was copied from `table` has changed. The transaction is about to lock that table, and
    /// may then discard its rows.
    pub fn require_current_copies(self, table: &Span) {
        self.core().state.lock().dependencies.copies.note_locked(table);
    }
}

impl SnapshotReads<'_> {
    /// The reads have validated a constraint that all writers enforce.
    pub fn validated(self) {
        self.finish(None);
    }

    /// The result of the reads is stored in `target`, which the transaction owns. A query that `has_effects` may have passed it
    /// on by other means, such as a setting, so its copy counts as read.
    pub fn copied_to(self, target: Span, has_effects: bool) {
        self.finish(Some((target, has_effects)));
    }

    fn finish(self, copy: Option<(Span, bool)>) {
        let Some(core) = self.0 else { return };
        let (state, system) = (&mut *core.state.lock(), system_span());
        let (catalog, rows): (Vec<Span>, Vec<Span>) =
            state.reads.take_provisional().into_iter().partition(|span| span.overlaps(&system));
        catalog.into_iter().for_each(|span| state.reads.add_span(span));
        if let Some((target, was_read)) = copy {
            state.dependencies.copies.add(state.commands.current(), state.timestamps.read().at, rows, target, was_read);
        }
    }
}

impl Drop for SnapshotReads<'_> {
    fn drop(&mut self) {
        if let Some(core) = self.0 {
            core.state.lock().reads.keep_provisional();
        }
    }
}
