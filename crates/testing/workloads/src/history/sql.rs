//! The SQL of a statement, in the forms that Cairn's fast paths take: most name one row by its primary key.
//!
//! The column `part` holds a row's [`Table`](super::Table), so that one SQL table can hold all rows of a workload.

use super::{Numbers, RowKey, Statement};

/// The first three are the primary key.
pub const COLUMNS: &str = "part int, major int, minor int, numbers text NOT NULL";

const KEY_COLUMNS: [&str; 3] = ["part", "major", "minor"];
const IS_THE_ROW: &str = "part = $1 AND major = $2 AND minor = $3";

pub enum Parameter {
    Integer(i64),
    /// It has no quote.
    Text(String),
}

impl Parameter {
    /// The statement with literals in place of its parameters.
    pub fn substitute(statement: &str, parameters: &[Parameter]) -> String {
        parameters.iter().enumerate().rev().fold(statement.to_owned(), |statement, (index, parameter)| {
            let quote = if matches!(parameter, Parameter::Text(_)) { "'" } else { "" };
            statement.replace(&format!("${}", index + 1), &format!("{quote}{}{quote}", parameter.text()))
        })
    }

    pub fn text(&self) -> String {
        match self {
            Parameter::Integer(integer) => integer.to_string(),
            Parameter::Text(text) => text.clone(),
        }
    }
}

/// One SQL statement with its parameters. A read begins with `select`.
pub fn statement(statement: &Statement, table: &str, select: &str) -> (String, Vec<Parameter>) {
    let upsert = || {
        let (insert, new) = (format!("INSERT INTO {table} AS stored VALUES ($1, $2, $3, $4)"), new_value(statement));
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
            (text, vec![Parameter::Integer(part.0.into())])
        }
        Statement::Insert(row, numbers, _) => {
            (format!("INSERT INTO {table} VALUES ($1, $2, $3, $4)"), parameters(row, &[numbers.as_slice()]))
        }
        Statement::Delete(row) => (format!("DELETE FROM {table} WHERE {IS_THE_ROW}"), parameters(row, &[])),
        Statement::Put(row, numbers) => (upsert(), parameters(row, &[numbers.as_slice()])),
        Statement::Append { row, number, .. } => (upsert(), parameters(row, &[&[*number]])),
        Statement::Swap { row, from, to, .. } => {
            let text = format!("UPDATE {table} SET numbers = $4 WHERE {IS_THE_ROW} AND numbers = $5 RETURNING numbers");
            (text, parameters(row, &[&[*to], &[*from]]))
        }
    }
}

/// For a statement that updates or creates a row: an UPDATE that does the same if the row exists.
pub fn update(of: &Statement, table: &str) -> Option<(String, Vec<Parameter>)> {
    let text = format!("UPDATE {table} AS stored SET numbers = {} WHERE {IS_THE_ROW}", new_value(of)?);
    Some((text, statement(of, table, "").1))
}

/// Reads a value of the column `numbers`.
pub fn parse(text: &str) -> Option<Numbers> {
    text.split_whitespace().map(|number| number.parse().ok()).collect()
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
pub fn primary_key(row: &RowKey) -> [i64; 3] {
    let column = |index: usize| row.columns.get(index).copied().map_or(0, i64::from);
    [row.table.0.into(), column(0), column(1)]
}

/// The primary key, and then the values as texts with a space before each number.
fn parameters(row: &RowKey, values: &[&[u32]]) -> Vec<Parameter> {
    let text = |numbers: &&[u32]| numbers.iter().fold(String::new(), |text, number| format!("{text} {number}"));
    primary_key(row).into_iter().map(Parameter::Integer).chain(values.iter().map(text).map(Parameter::Text)).collect()
}
