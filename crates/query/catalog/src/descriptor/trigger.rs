//! Triggers.

pub use syntax::ast::{TriggerFiring, TriggerTiming};
use types::Oid;

use super::{ColumnId, StoredExpr};

#[derive(Clone, Debug, PartialEq)]
pub struct TriggerDescriptor {
    pub oid: Oid,
    pub name: String,
    pub timing: TriggerTiming,
    pub events: Vec<TriggerEvent>,
    /// `UPDATE OF …`; empty means any column.
    pub columns: Vec<ColumnId>,
    /// `FOR EACH ROW`, as opposed to `FOR EACH STATEMENT`.
    pub for_each_row: bool,
    /// WHEN, made by [`StoredExpr::of_trigger_rows`].
    pub condition: Option<StoredExpr>,
    /// A user routine or a built-in trigger function.
    pub function: Oid,
    pub arguments: Vec<String>,
    /// `REFERENCING OLD TABLE AS …`.
    pub old_table: Option<String>,
    /// `REFERENCING NEW TABLE AS …`.
    pub new_table: Option<String>,
    /// The `pg_constraint` OID of a constraint trigger.
    pub constraint: Option<Oid>,
    /// The FROM clause of a constraint trigger.
    pub referenced_table: Option<Oid>,
    pub deferrable: bool,
    pub initially_deferred: bool,
    pub firing: TriggerFiring,
    /// The trigger on the partitioned table of which this is a partition's copy.
    pub parent: Option<Oid>,
}

/// In the order in which `pg_get_triggerdef` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TriggerEvent {
    Insert,
    Delete,
    Update,
    Truncate,
}

impl TriggerEvent {
    /// The keyword, which is also the value of `TG_OP`.
    pub fn sql(self) -> &'static str {
        match self {
            TriggerEvent::Insert => "INSERT",
            TriggerEvent::Delete => "DELETE",
            TriggerEvent::Update => "UPDATE",
            TriggerEvent::Truncate => "TRUNCATE",
        }
    }
}

impl TriggerDescriptor {
    /// An enabled statement-level trigger without a condition.
    pub fn new(oid: Oid, name: &str, timing: TriggerTiming, events: Vec<TriggerEvent>, function: Oid) -> Self {
        TriggerDescriptor {
            oid,
            name: name.to_owned(),
            timing,
            events,
            columns: Vec::new(),
            for_each_row: false,
            condition: None,
            function,
            arguments: Vec::new(),
            old_table: None,
            new_table: None,
            constraint: None,
            referenced_table: None,
            deferrable: false,
            initially_deferred: false,
            firing: TriggerFiring::Origin,
            parent: None,
        }
    }

    /// `is_replica` is true if `session_replication_role` is `replica`.
    pub fn is_enabled(&self, is_replica: bool) -> bool {
        self.firing.is_enabled(is_replica)
    }
}
