//! The functions that only an event trigger or the script of an extension may call.

use catalog::ObjectId;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid};

use crate::Functions;
use crate::table::{Entry, Immediate, Set, immediate, set};

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    immediate!("pg_event_trigger_table_rewrite_oid", |session| {
        Datum::Oid(session.table_rewrite("pg_event_trigger_table_rewrite_oid")?.0.0)
    }),
    immediate!("pg_event_trigger_table_rewrite_reason", |session| {
        session.table_rewrite("pg_event_trigger_table_rewrite_reason")?.1
    }),
    immediate!("pg_extension_config_dump", |session; table: Oid, condition: &str| {
        session.dump_with_extension(table, condition)
    }),
];

pub(crate) const SETS: &[Entry<Set>] = &[
    set!("pg_event_trigger_ddl_commands", |session| {
        let commands = session.state.ddl.event.get().map(|event| event.commands.clone());
        commands.ok_or_else(|| outside("pg_event_trigger_ddl_commands", "an"))
    }),
    set!("pg_event_trigger_dropped_objects", |session| {
        let dropped = session.state.ddl.event.get().and_then(|event| event.dropped.clone());
        dropped.ok_or_else(|| outside("pg_event_trigger_dropped_objects", "a sql_drop"))
    }),
];

impl Functions {
    /// The table that is about to be rewritten, and the reasons.
    fn table_rewrite(&self, function: &str) -> SqlResult<(Oid, i32)> {
        self.state.ddl.event.get().and_then(|event| event.rewrite).ok_or_else(|| outside(function, "a table_rewrite"))
    }

    /// `pg_extension_config_dump`. The descriptor changes when the script has ended.
    fn dump_with_extension(&self, relation: Oid, condition: &str) -> SqlResult<Datum> {
        let Some(script) = self.state.ddl.script.get() else {
            let message =
                "pg_extension_config_dump() can only be called from an SQL script executed by CREATE EXTENSION";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        };
        let Some(table) = self.catalog.table(relation) else {
            return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("OID {relation} does not refer to a table")));
        };
        if self.catalog.extension_of(ObjectId::Relation(relation)).is_none_or(|it| it.oid != script.extension) {
            let message = format!("table \"{}\" is not a member of the extension being created", table.name);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        script.dumped.lock().push((relation, condition.to_owned()));
        Ok(Datum::text(""))
    }
}

fn outside(function: &str, trigger: &str) -> SqlError {
    let message = format!("{function}() can only be called in {trigger} event trigger function");
    SqlError::new(sqlstate::EVENT_TRIGGER_PROTOCOL_VIOLATED, message)
}
