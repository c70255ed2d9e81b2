//! Triggers.

use super::{Deferral, Name, ObjectName, SourceExpr};

#[derive(Clone, Debug)]
pub struct CreateTrigger {
    pub name: Name,
    pub or_replace: bool,
    pub timing: TriggerTiming,
    pub events: TriggerEvents,
    pub table: ObjectName,
    /// Present for `CREATE CONSTRAINT TRIGGER`.
    pub constraint: Option<ConstraintTrigger>,
    /// `REFERENCING …`
    pub transitions: Vec<TriggerTransition>,
    pub for_each_row: bool,
    pub when: Option<SourceExpr>,
    pub function: ObjectName,
    pub arguments: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerTiming {
    Before,
    After,
    InsteadOf,
}

impl TriggerTiming {
    /// The keywords, which are also the value of `TG_WHEN`.
    pub fn sql(self) -> &'static str {
        match self {
            TriggerTiming::Before => "BEFORE",
            TriggerTiming::After => "AFTER",
            TriggerTiming::InsteadOf => "INSTEAD OF",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct TriggerEvents {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
    pub truncate: bool,
    /// `UPDATE OF a, b`
    pub update_columns: Vec<Name>,
}

#[derive(Clone, Debug)]
pub struct ConstraintTrigger {
    /// `FROM table`
    pub referenced: Option<ObjectName>,
    pub deferral: Deferral,
}

/// `{OLD | NEW} {TABLE | ROW} [AS] name`
#[derive(Clone, Debug)]
pub struct TriggerTransition {
    pub is_new: bool,
    pub is_table: bool,
    pub name: Name,
}

/// The triggers that `ENABLE TRIGGER` or `DISABLE TRIGGER` applies to.
#[derive(Clone, Debug)]
pub enum TriggerSelection {
    Named(Name),
    All,
    User,
}

/// The values of `session_replication_role` under which a trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerFiring {
    /// `origin` and `local`. This is the default.
    Origin,
    Replica,
    Always,
    Disabled,
}

impl TriggerFiring {
    /// `is_replica` is true if `session_replication_role` is `replica`.
    pub fn is_enabled(self, is_replica: bool) -> bool {
        match self {
            TriggerFiring::Origin => !is_replica,
            TriggerFiring::Replica => is_replica,
            TriggerFiring::Always => true,
            TriggerFiring::Disabled => false,
        }
    }

    /// `pg_trigger.tgenabled`.
    pub fn letter(self) -> char {
        match self {
            TriggerFiring::Origin => 'O',
            TriggerFiring::Replica => 'R',
            TriggerFiring::Always => 'A',
            TriggerFiring::Disabled => 'D',
        }
    }
}

#[derive(Clone, Debug)]
pub struct CreateEventTrigger {
    pub name: Name,
    pub event: Name,
    /// `WHEN variable IN (values) AND …`
    pub filters: Vec<(Name, Vec<String>)>,
    pub function: ObjectName,
}
