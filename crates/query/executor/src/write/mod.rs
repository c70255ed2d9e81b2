//! The write pipeline, which every change to a row goes through. See `docs/internals/writes.md`.
//!
//! [`modify`] turns input rows into [`change::Change`]s. The [`writer`] routes each to its partition, fires BEFORE
//! triggers, computes generated columns and checks constraints, all as the table's [`plan`] says. [`store`] checks
//! uniqueness for a whole batch and buffers its index entries in the transaction. Foreign keys and AFTER triggers wait in
//! the [`after`] queue until the statement ends, or in [`deferred`] until the transaction does.
//! A fast path may skip a part of this if the write needs none of those [`steps`].
//!
//! ```text
//!   each row         partition ──► BEFORE triggers ──► generated columns ──► constraints
//!   each batch       uniqueness ──► the transaction's buffer
//!   the statement    foreign keys and AFTER triggers
//!   the transaction  deferred checks ──► commit
//! ```
//!
//! # Example
//!
//! `employee` has the primary key `id`, a unique index on `email`, and a foreign key from `manager` to `id`.
//!
//! ```text
//! UPDATE employee SET email = 'b@x', manager = 7 WHERE id = 1
//!
//!   input        lock row 1                      old (1, 'a@x', 2), new (1, 'b@x', 7)
//!   row          NOT NULL and CHECK
//!   batch        lock and read /email/'a@x' and /email/'b@x'; 23505 if the second is taken
//!                buffer: delete /email/'a@x', put /primary/1, put /email/'b@x'
//!   statement    lock row 7 FOR KEY SHARE; 23503 if it does not exist
//! ```
//!
//! These three writes reach the ranges only at the commit. Since the foreign key is checked after the last batch, one
//! INSERT may add an employee before the manager whom the row references.

mod after;
mod backfill;
mod change;
mod claims;
mod column_mask;
mod conflict;
mod constraints;
mod cursor_row;
mod deferred;
mod direct;
mod directory;
mod encoded;
mod exclusion;
mod foreign_key;
mod hierarchy;
mod index;
mod latest;
mod modify;
mod named_key;
mod partition;
mod pending_claims;
mod plan;
mod planning;
mod policy;
mod published;
mod queued_rows;
mod rewrite;
mod row_ids;
mod row_order;
mod steps;
mod store;
mod subplans;
mod target;
mod trigger;
mod unused;
mod view_rows;
mod writer;

pub use self::deferred::{DeferredAtSavepoint, DeferredChecks, Due};
pub(crate) use self::plan::IndexPlan;
pub use crate::scope::Opener;
pub use after::{StatementWrites, fire_truncate_triggers};
pub use backfill::{BackfillBatch, backfill};
pub use claims::ClaimBatch;
pub use cursor_row::require_same_row;
pub use direct::expected_path;
pub(crate) use directory::missing_pointers;
pub(crate) use exclusion::{ExclusionRead, check_exclusion};
pub(crate) use foreign_key::cast;
pub use foreign_key::needs_user_cast;
pub use modify::{Modification, WriteQueue, open_modify};
pub use named_key::NamedKey;
pub use partition::supports_hash_partitioning;
pub(crate) use plan::ForeignKey;
pub(crate) use plan::RewritePlan;
pub(crate) use plan::WritePlan;
pub use plan::WritePlans;
pub use rewrite::copy::{CopiedBatch, CopyBatch, copy_batch, copy_table};
pub(crate) use row_ids::insertion_order;
pub use row_ids::row_id;
pub use subplans::Subplans;
pub use trigger::{TransitionTable, TriggerCall};
pub(crate) use view_rows::{ViewRowWrite, write_view_rows};
