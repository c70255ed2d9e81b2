//! The session's prepared statements, by the names that Parse and PREPARE gave them.

use std::sync::Arc;

use env::Reservation;
use env::sync::Mutex;
use foldhash::fast::FixedState;
use gateway::providers::PreparedRow;
use hashbrown::HashMap;
use settings::SessionMemory;
use sqlstate::{SqlError, SqlResult};
use types::SqlType;

use super::{Planned, Prepared};

#[derive(Default)]
pub struct NamedStatements(Mutex<Statements>);

#[derive(Default)]
struct Statements {
    /// Drivers replace it for each execution.
    unnamed: Option<NamedStatement>,
    named: ByName,
}

pub(super) type ByName = HashMap<String, NamedStatement, FixedState>;

#[derive(Clone)]
pub struct NamedStatement {
    pub prepared: Arc<Prepared>,
    /// The plan that was made when the statement was prepared. It fixes the parameter types and result columns.
    pub described: Option<Arc<Planned>>,
    /// For EXPLAIN, DECLARE and CALL with parameters: their types.
    pub inner_params: Option<Arc<[SqlType]>>,
    /// By PREPARE rather than by Parse.
    pub from_sql: bool,
    /// Microseconds since 2000.
    pub prepared_at: i64,
    /// Its part of the session's memory, once it has a name.
    pub charge: Option<Arc<Reservation>>,
}

impl NamedStatement {
    /// See [`Prepared::fixing_literals`].
    pub fn fixing_literals(mut self) -> NamedStatement {
        if let Some(planned) = &self.described {
            self.prepared = self.prepared.fixing_literals(planned);
        }
        self
    }

    pub fn param_types(&self) -> &[SqlType] {
        let of_plan = self.described.as_ref().map(|planned| &planned.params[..]);
        of_plan.or(self.inner_params.as_deref()).unwrap_or_default()
    }
}

impl NamedStatements {
    /// Fails if the name is taken. The unnamed statement is simply replaced.
    pub fn check_unused(&self, name: &str) -> SqlResult<()> {
        if !name.is_empty() && self.0.lock().named.contains_key(name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(sqlstate::DUPLICATE_PREPARED_STATEMENT, message));
        }
        Ok(())
    }

    pub(crate) fn insert(&self, name: &str, mut statement: NamedStatement, memory: &SessionMemory) -> SqlResult<()> {
        if name.is_empty() {
            self.0.lock().unnamed = Some(statement);
        } else {
            let bytes = name.len() + statement.prepared.bytes_with(statement.described.as_deref());
            statement.charge = Some(Arc::new(memory.charge(bytes, "prepared statement")?));
            self.0.lock().named.insert(name.to_owned(), statement);
        }
        Ok(())
    }

    pub fn get(&self, name: &str) -> SqlResult<NamedStatement> {
        let Statements { unnamed, named } = &*self.0.lock();
        let found = if name.is_empty() { unnamed.as_ref() } else { named.get(name) };
        found.cloned().ok_or_else(|| {
            let message = match name {
                "" => "unnamed prepared statement does not exist".to_owned(),
                name => format!("prepared statement \"{name}\" does not exist"),
            };
            SqlError::new(sqlstate::INVALID_SQL_STATEMENT_NAME, message)
        })
    }

    pub fn remove(&self, name: &str) {
        let Statements { unnamed, named } = &mut *self.0.lock();
        if name.is_empty() {
            *unnamed = None;
        } else {
            named.remove(name);
        }
    }

    /// Removes all but the unnamed statement, which SQL cannot refer to.
    pub fn clear(&self) {
        self.0.lock().named = ByName::default();
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().named.is_empty()
    }

    pub(super) fn mark(&self) -> ByName {
        self.0.lock().named.clone()
    }

    pub(super) fn restore(&self, mark: ByName) {
        self.0.lock().named = mark;
    }

    pub fn forget_plans(&self) {
        let Statements { unnamed, named } = &*self.0.lock();
        unnamed.iter().chain(named.values()).for_each(|statement| statement.prepared.forget_plans());
    }

    pub(super) fn rows(&self) -> Vec<PreparedRow> {
        let row = |(name, statement): (&String, &NamedStatement)| PreparedRow {
            name: name.clone(),
            statement: statement.prepared.source.to_string(),
            prepared_at: statement.prepared_at,
            parameter_types: statement.param_types().iter().map(|ty| ty.oid).collect(),
            result_types: statement
                .described
                .as_ref()
                .and_then(|planned| Some(planned.fields()?.iter().map(|field| field.ty.oid).collect())),
            from_sql: statement.from_sql,
        };
        let mut rows: Vec<PreparedRow> = self.0.lock().named.iter().map(row).collect();
        rows.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        rows
    }
}
