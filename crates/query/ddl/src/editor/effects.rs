//! What a statement records apart from descriptors: its effects, and the work that it has put off.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{DescriptorId, ObjectId, Table};
use syntax::ast::DropBehavior;
use types::Oid;

use crate::{AfterCommit, Report};

/// What the statement has done. The final checks and [`crate::DdlOutcome`] pass it on.
#[derive(Default)]
pub struct Effects {
    pub after_commit: Vec<AfterCommit>,
    /// See [`crate::DdlOutcome::unfinished`].
    pub unfinished: Vec<Oid>,
    /// See [`crate::DdlOutcome::truncated`].
    pub truncated: Vec<Table>,
    /// All tables that TRUNCATE has reached, as it found them.
    pub emptied: Vec<Table>,
    /// The permanent objects that DROP has removed, with its behaviour towards their dependents.
    pub dropped: BTreeMap<ObjectId, DropBehavior>,
    pub report: Report,
    /// The number of rows that the statement stored from a query, for its command tag.
    pub selected: Option<u64>,
}

/// The work that one part of a statement leaves to a later one.
#[derive(Default)]
pub struct PendingWork {
    /// The descriptors that were saved since access control last looked at them.
    pub saved: BTreeSet<DescriptorId>,
    /// The earlier descriptors of the tables that have lost their primary key, or a column of a whole row in an index.
    pub outdated_storage: Vec<Table>,
    /// The foreign keys to check once all tables have been altered, by table and OID. True if the rows need validation too.
    pub unchecked_keys: BTreeMap<(Oid, Oid), bool>,
}
