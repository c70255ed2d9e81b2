//! Runs statements as SQL, in the forms that the fast paths take: most name one row by its primary key.
//!
//! All rows of a workload are in one table, whose first column stands for the table of the key-value interface.

use std::time::Duration;

use sqlstate::SqlResult;
use types::Datum;

use super::statement::{Numbers, RowKey, Statement};
use crate::workload::sql_client::{Parameter, Response, SqlClient};

const KEY_COLUMNS: [&str; 3] = ["part", "major", "minor"];
const IS_THE_ROW: &str = "part = $1 AND major = $2 AND minor = $3";

/// The table, and an ordinary role of the same name that may use it.
pub(super) fn schema(table: &str) -> String {
    format!(
        "CREATE TABLE {table} (part int, major int, minor int, numbers text NOT NULL, PRIMARY KEY (part, major, minor));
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
}

impl SqlTable {
    /// `staleness` is for a read outside a transaction block.
    pub async fn execute(&mut self, statement: &Statement, staleness: Option<Duration>) -> SqlResult<Vec<Numbers>> {
        let select = format!("SELECT numbers FROM {}{}", self.name, staleness.map(as_of).unwrap_or_default());
        let (text, values) = self.sql(statement, &select);
        // Only one of the two statements has an effect, so they need no transaction block.
        if let Some(new) = new_value(statement) {
            let update = format!("UPDATE {} AS stored SET numbers = {new} WHERE {IS_THE_ROW}", self.name);
            if self.run(&update, &values).await?.has_changed_a_row() {
                return Ok(Vec::new());
            }
        }
        Ok(self.run(&text, &values).await?.rows.iter().map(|row| numbers_of(&row[0])).collect())
    }

    /// Runs a transaction in one message. Returns the rows of all statements, each with its statement's position in front.
    pub async fn execute_message(&mut self, statements: &[Statement]) -> SqlResult<Vec<Numbers>> {
        let text_of = |(position, statement): (usize, &Statement)| {
            let (text, values) = self.sql(statement, &format!("SELECT '{position}' || numbers FROM {}", self.name));
            Parameter::substitute(&text, &values).replace("RETURNING ", &format!("RETURNING '{position}' || "))
        };
        let texts: Vec<String> = statements.iter().enumerate().map(text_of).collect();
        Ok(self.client.query(&texts.join("; ")).await?.rows.iter().map(|row| numbers_of(&row[0])).collect())
    }

    /// One SQL statement with its parameters. A read begins with `select`.
    fn sql(&self, statement: &Statement, select: &str) -> (String, Vec<Parameter>) {
        let table = &self.name;
        let upsert = || {
            let (insert, new) =
                (format!("INSERT INTO {table} AS stored VALUES ($1, $2, $3, $4)"), new_value(statement));
            format!("{insert} ON CONFLICT (part, major, minor) DO UPDATE SET numbers = {}", new.unwrap_or_default())
        };
        match statement {
            Statement::Get { row, locks } => {
                let lock = if *locks { " FOR UPDATE" } else { "" };
                (format!("{select} WHERE {IS_THE_ROW}{lock}"), parameters(row, &[]))
            }
            Statement::GetAll(rows) => {
                let is_the_row =
                    |[part, major, minor]: [i64; 3]| format!("part = {part} AND major = {major} AND minor = {minor}");
                let conditions: Vec<String> = rows.iter().map(primary_key).map(is_the_row).collect();
                (format!("{select} WHERE {}", conditions.join(" OR ")), Vec::new())
            }
            Statement::Scan(prefix) => {
                let mut values = parameters(prefix, &[]);
                values.truncate(1 + prefix.columns.len());
                let equalities = KEY_COLUMNS.iter().zip(1..=values.len()).map(|(column, n)| format!("{column} = ${n}"));
                (format!("{select} WHERE {}", equalities.collect::<Vec<_>>().join(" AND ")), values)
            }
            Statement::Last(part) => {
                let text = format!("{select} WHERE part = $1 ORDER BY major DESC, minor DESC LIMIT 1");
                (text, vec![Parameter::Integer(part.0 as i64)])
            }
            Statement::Insert(row, numbers, _) => {
                (format!("INSERT INTO {table} VALUES ($1, $2, $3, $4)"), parameters(row, &[numbers.as_slice()]))
            }
            Statement::Delete(row) => (format!("DELETE FROM {table} WHERE {IS_THE_ROW}"), parameters(row, &[])),
            Statement::Put(row, numbers) => (upsert(), parameters(row, &[numbers.as_slice()])),
            Statement::Append { row, number, .. } => (upsert(), parameters(row, &[&[*number]])),
            Statement::Swap { row, from, to, .. } => {
                let text =
                    format!("UPDATE {table} SET numbers = $4 WHERE {IS_THE_ROW} AND numbers = $5 RETURNING numbers");
                (text, parameters(row, &[&[*to], &[*from]]))
            }
        }
    }

    async fn run(&mut self, text: &str, parameters: &[Parameter]) -> SqlResult<Response> {
        match self.prepares {
            true => self.client.execute_prepared(text, parameters).await,
            false => self.client.query(&Parameter::substitute(text, parameters)).await,
        }
    }
}

/// The expression for the new value of a row that the statement updates or creates.
fn new_value(statement: &Statement) -> Option<&'static str> {
    match statement {
        Statement::Put(..) => Some("$4"),
        Statement::Append { .. } => Some("stored.numbers || $4"),
        _ => None,
    }
}

/// The columns that a key lacks are zero.
fn primary_key(row: &RowKey) -> [i64; 3] {
    let column = |index: usize| row.columns.get(index).copied().map_or(0, i64::from);
    [row.table.0 as i64, column(0), column(1)]
}

/// The primary key, and then the values as texts with a space before each number.
fn parameters(row: &RowKey, values: &[&[u32]]) -> Vec<Parameter> {
    let text = |numbers: &&[u32]| numbers.iter().fold(String::new(), |text, number| format!("{text} {number}"));
    primary_key(row).into_iter().map(Parameter::Integer).chain(values.iter().map(text).map(Parameter::Text)).collect()
}

fn numbers_of(value: &Datum) -> Numbers {
    let Datum::Text(text) = value else { panic!("a row holds {value:?}") };
    text.split_whitespace().map(|number| number.parse().expect("a row holds numbers")).collect()
}
