//! What a DDL statement is given, and what it returns.

use std::sync::Arc;

use catalog::{Catalog, ObjectId, SearchPath, Table};
use catalog_store::UsedTables;
use keyspace::{IndexId, Key, NodeId};
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, Transaction};
use types::{Datum, EvalContext, Oid, SqlType};

use crate::IdPool;
use crate::services::{Client, Cluster, OtherStatements, Queries, Replication, RoutineBodies, Settings, Statistics};

/// The transaction and session state in which a DDL statement runs.
#[derive(Clone, Copy)]
pub struct DdlContext<'a> {
    pub txn: &'a Transaction,
    /// The statement's source text, for error positions.
    pub source: &'a str,
    /// The catalog as the transaction sees it before the statement.
    pub catalog: &'a Arc<Catalog>,
    pub path: &'a SearchPath,
    /// The current role.
    pub user: Oid,
    pub ids: &'a IdPool,
    pub used: &'a UsedTables,
    /// The node that runs the session, and the session's process id.
    pub node: NodeId,
    pub session: u32,
    /// The extension whose script is running.
    pub extension: Option<Oid>,
    /// Event triggers will read [`DdlOutcome::report`].
    pub wants_report: bool,
    /// Derives the verifier that is stored in place of a password.
    pub hash_password: fn(&str) -> String,
    /// The statement's execution context, over `catalog`.
    pub executor: &'a executor::Context,
    pub client: &'a dyn Client,
    pub queries: &'a dyn Queries,
    pub statistics: &'a dyn Statistics,
    pub settings: &'a dyn Settings,
    pub bodies: &'a dyn RoutineBodies,
    pub statements: &'a dyn OtherStatements,
    pub cluster: &'a dyn Cluster,
    pub replication: &'a dyn Replication,
}

impl DdlContext<'_> {
    /// Allocates the OID of a new object.
    pub(crate) async fn new_oid(&self) -> SqlResult<Oid> {
        let oid = self.ids.oid_for(self.catalog).await?;
        if oid > types::OBJECT_OID_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the cluster has used all object identifiers"));
        }
        Ok(oid)
    }

    /// Fails once the statement is cancelled or has timed out. A loop that saves descriptors must call it, because the
    /// statement is otherwise interrupted only while it waits.
    pub(crate) fn check_cancellation(&self) -> SqlResult<()> {
        self.executor.shared.cancel.check()
    }

    /// A value's text form, independent of the session's settings.
    pub(crate) fn text_of(&self, value: &Datum, ty: SqlType) -> SqlResult<String> {
        value.text_form(ty, &EvalContext { environment: self.executor.eval().environment, ..EvalContext::detached() })
    }
}

/// What a statement does when it is about to rewrite a table, even an empty one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AtRewrite {
    Proceed,
    /// The statement ends without an outcome, and its caller must roll back what it has done so far.
    Stop,
}

/// The result of a DDL statement.
pub struct DdlOutcome {
    /// The tag of the CommandComplete message.
    pub tag: String,
    /// The catalog with the statement's changes, for the transaction's next statement.
    pub catalog: Arc<Catalog>,
    pub after_commit: Vec<AfterCommit>,
    /// The indexes on which a CONCURRENTLY statement continues with [`IndexStep`](super::IndexStep)s.
    pub unfinished: Vec<Oid>,
    /// The locks that the changes turned out to need. The caller must take those that it lacks.
    pub locks: Vec<(Table, LockMode)>,
    /// A type, a routine or another object that has no lock of its own was changed or dropped.
    pub replaces_definitions: bool,
    /// The tables whose AFTER TRUNCATE triggers the caller must fire, once nested statements see `catalog`.
    pub truncated: Vec<Table>,
    /// It is complete only if [`DdlContext::wants_report`].
    pub report: Report,
}

/// What a statement has done, for event triggers.
#[derive(Default)]
pub struct Report {
    pub commands: Vec<ReportedCommand>,
    pub dropped: Vec<DroppedObject>,
}

/// A row of `pg_event_trigger_ddl_commands()`.
pub struct ReportedCommand {
    pub tag: String,
    pub subject: Subject,
}

pub enum Subject {
    Object(ObjectId),
    /// The relation that holds the attributes of a composite type.
    Attributes(Oid),
    /// A change of privileges reports only the keyword for its objects.
    Kind(String),
}

/// A row of `pg_event_trigger_dropped_objects()`.
pub struct DroppedObject {
    pub object: ObjectId,
    /// The statement names it.
    pub is_original: bool,
    /// A normal dependency leads to it.
    pub is_normal: bool,
}

/// Work to do if and when the transaction commits.
#[derive(Clone, Debug)]
pub enum AfterCommit {
    /// Split ranges at these keys.
    SplitAt(Vec<Key>),
    /// Split a table into this many ranges at the row ids that the next inserts will get.
    SplitRowIds { table: Table, ranges: u32 },
    /// Split a sharded index between its shards, if several nodes can serve them.
    SplitShards { table: Table, index: IndexId },
}
