//! Compares a file's values for generated columns with those that the table computes instead.

use import::{Plan, Row, TableColumn};
use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::connect;

/// The number of rows that one query compares.
const QUERY_ROWS: usize = 1_000;

pub struct GeneratedColumn {
    column: TableColumn,
    expression: String,
    /// Its position in [`Row::generated`].
    position: usize,
    /// The loaded columns that the expression may use, with their positions in [`Row::values`].
    inputs: Vec<(usize, TableColumn)>,
}

impl GeneratedColumn {
    /// Those for which the file has values.
    pub fn all(plan: &Plan, table: &[TableColumn]) -> Vec<GeneratedColumn> {
        let find = |name: &str| table.iter().find(|column| column.name == name).cloned();
        let generated = plan.generated.iter().enumerate().filter_map(|(position, given)| {
            let column = find(&given.name)?;
            let expression = column.generation.clone()?;
            let used = plan.columns.iter().enumerate().filter(|(_, input)| expression.contains(&input.name));
            let inputs = used.filter_map(|(position, input)| Some((position, find(&input.name)?))).collect();
            Some(GeneratedColumn { column, expression, position, inputs })
        });
        generated.collect()
    }

    /// Fails for a row whose value differs, or cannot be compared. The table has accepted these rows.
    pub async fn check(&self, client: &Client, rows: &[Row]) -> Result<(), String> {
        let name = &self.column.name;
        let advice = format!("Nothing was loaded. Leave the file's values out with --skip-column {name:?}");
        let given: Vec<&Row> = rows.iter().filter(|row| row.generated[self.position].is_some()).collect();
        for rows in given.chunks(QUERY_ROWS) {
            let messages = client.simple_query(&self.query(rows)).await.map_err(|error| {
                format!("cannot check the generated column {name}: {}. {advice}", connect::describe(&error).0)
            })?;
            for message in messages {
                if let SimpleQueryMessage::Row(row) = message {
                    let [line, given, computed] = [0, 1, 2].map(|at: usize| row.get(at).unwrap_or("NULL"));
                    return Err(format!(
                        "line {line}, column {name}: the file has {given:?}, but the table generates {computed:?}. {advice}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Selects the line and both values of the first row that differs. No column of a table can be named `ctid`.
    fn query(&self, rows: &[&Row]) -> String {
        let typed = |value: &Option<String>, column: &TableColumn| {
            format!("{}::{}", value.as_deref().map_or("NULL".to_owned(), escape_literal), column.sql_type)
        };
        let tuple = |row: &&Row| {
            let inputs = self.inputs.iter().map(|(position, input)| typed(&row.values[*position], input));
            let own = [row.line.to_string(), typed(&row.generated[self.position], &self.column)];
            format!("({})", own.into_iter().chain(inputs).collect::<Vec<_>>().join(","))
        };
        let tuples = rows.iter().map(tuple).collect::<Vec<_>>().join(",");
        let given = escape_identifier(&self.column.name);
        let inputs = self.inputs.iter().map(|(_, input)| escape_identifier(&input.name));
        let names = std::iter::once(given.clone()).chain(inputs).collect::<Vec<_>>().join(",");
        let computed = format!("({})::{}", self.expression, self.column.sql_type);
        // Equal numbers may differ in their scale, and some other types have no equality.
        let cast = if self.column.kind == import::Kind::Numeric { "" } else { "::text" };
        format!(
            "SELECT ctid, {given}, {computed} FROM (VALUES {tuples}) AS file (ctid, {names})
             WHERE {given}{cast} IS DISTINCT FROM {computed}{cast} ORDER BY 1 LIMIT 1"
        )
    }
}
