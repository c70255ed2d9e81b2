//! Event triggers: functions that run when the schema of a database changes, or when a user logs in.

use types::Oid;

use super::TriggerFiring;

/// The pseudo-type that the function of an event trigger returns.
pub const EVENT_TRIGGER_TYPE: Oid = Oid(3838);

#[derive(Clone, Debug, PartialEq)]
pub struct EventTriggerDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub owner: Oid,
    pub event: DatabaseEvent,
    pub function: Oid,
    pub firing: TriggerFiring,
    /// The command tags for which it fires, in upper case. Empty means all.
    pub tags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseEvent {
    CommandStart,
    CommandEnd,
    Drop,
    TableRewrite,
    Login,
}

impl DatabaseEvent {
    pub fn named(name: &str) -> Option<DatabaseEvent> {
        let all = [Self::CommandStart, Self::CommandEnd, Self::Drop, Self::TableRewrite, Self::Login];
        all.into_iter().find(|event| event.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            DatabaseEvent::CommandStart => "ddl_command_start",
            DatabaseEvent::CommandEnd => "ddl_command_end",
            DatabaseEvent::Drop => "sql_drop",
            DatabaseEvent::TableRewrite => "table_rewrite",
            DatabaseEvent::Login => "login",
        }
    }
}
