//! Runs statements in a SQL session. All rows of a workload are in one table.

use std::time::Duration;

use sqlstate::SqlResult;
use types::Datum;
use workloads::history::sql::{self, COLUMNS, primary_key};
use workloads::history::{Numbers, RowKey, Statement};

use crate::workload::sql_client::{Parameter, Response, SqlClient};

/// The table, and an ordinary role of the same name that may use it.
pub(super) fn schema(table: &str) -> String {
    format!(
        "CREATE TABLE {table} ({COLUMNS}, PRIMARY KEY (part, major, minor));
         CREATE ROLE {table} LOGIN;
         GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {table}"
    )
}

pub(super) fn split_at(table: &str, keys: &[RowKey]) -> String {
    let tuples = keys.iter().map(primary_key).map(|[part, major, minor]| format!("({part}, {major}, {minor})"));
    format!("ALTER TABLE {table} SPLIT AT VALUES {}", tuples.collect::<Vec<_>>().join(", "))
}

pub(super) fn as_of(staleness: Duration) -> String {
    format!(" AS OF SYSTEM TIME with_max_staleness('{}ms')", staleness.as_millis())
}

/// A session that uses the table.
pub(super) struct SqlTable {
    pub client: SqlClient,
    pub name: String,
    /// Whether the session prepares its statements, or sends them as simple queries.
    pub prepares: bool,
    /// Whether it reads each row a second time, in a subquery. Such a query may be forwarded.
    pub reads_twice: bool,
}

impl SqlTable {
    /// `staleness` is for a read outside a transaction block.
    pub async fn execute(&mut self, statement: &Statement, staleness: Option<Duration>) -> SqlResult<Vec<Numbers>> {
        let (table, as_of) = (&self.name, staleness.map(as_of).unwrap_or_default());
        let select = match statement {
            Statement::Get { locks: false, .. } | Statement::Scan(_) if self.reads_twice => {
                let is_same = "part = found.part AND major = found.major AND minor = found.minor";
                format!("SELECT (SELECT numbers FROM {table} WHERE {is_same}) FROM {table} AS found{as_of}")
            }
            _ => format!("SELECT numbers FROM {table}{as_of}"),
        };
        let (text, values) = sql::statement(statement, &self.name, &select);
        // Only one of the two statements has an effect, so they need no transaction block.
        if let Some((update, values)) = sql::update(statement, &self.name)
            && self.run(&update, &values).await?.has_changed_a_row()
        {
            return Ok(Vec::new());
        }
        Ok(self.run(&text, &values).await?.rows.iter().map(|row| numbers_of(&row[0])).collect())
    }

    /// Runs a transaction in one message. Returns the rows of all statements, each with its statement's position in front.
    pub async fn execute_message(&mut self, statements: &[Statement]) -> SqlResult<Vec<Numbers>> {
        let text_of = |(position, statement): (usize, &Statement)| {
            let (text, values) =
                sql::statement(statement, &self.name, &format!("SELECT '{position}' || numbers FROM {}", self.name));
            Parameter::substitute(&text, &values).replace("RETURNING ", &format!("RETURNING '{position}' || "))
        };
        let texts: Vec<String> = statements.iter().enumerate().map(text_of).collect();
        Ok(self.client.query(&texts.join("; ")).await?.rows.iter().map(|row| numbers_of(&row[0])).collect())
    }

    async fn run(&mut self, text: &str, parameters: &[Parameter]) -> SqlResult<Response> {
        match self.prepares {
            true => self.client.execute_prepared(text, parameters).await,
            false => self.client.query(&Parameter::substitute(text, parameters)).await,
        }
    }
}

fn numbers_of(value: &Datum) -> Numbers {
    let Datum::Text(text) = value else { panic!("a row holds {value:?}") };
    sql::parse(text).expect("a row holds numbers")
}
