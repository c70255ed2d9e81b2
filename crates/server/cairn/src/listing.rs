//! Prints the result of a query for the verbs that list something.

use serde_json::Value;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::verb::Failure;
use crate::{connect, table};

#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    #[default]
    Table,
    Json,
}

/// The JSON is an array of objects, in which numbers, booleans and arrays keep their kind.
pub async fn print(client: &Client, format: Format, query: &str) -> Result<(), Failure> {
    match format {
        Format::Table => {
            let (header, rows) = fetch(client, query).await?;
            print!("{}", render(&header, &rows));
        }
        Format::Json => {
            let (_, rows) = fetch(client, &format!("SELECT to_json(listed) FROM ({query}) AS listed")).await?;
            let objects = rows.iter().flatten().flatten().map(|text| serde_json::from_str::<Value>(text));
            println!("{:#}", objects.collect::<Result<Value, _>>()?);
        }
    }
    Ok(())
}

/// A table in which the keys of ranges appear only in their readable form, if the server sends that.
pub fn render(header: &[String], rows: &[Vec<Option<String>>]) -> String {
    let has_readable_keys = header.iter().any(|name| name == "start_name");
    let is_shown =
        |at: &usize| !(has_readable_keys && ["start_key", "end_key", "start", "end"].contains(&header[*at].as_str()));
    let shown: Vec<usize> = (0..header.len()).filter(is_shown).collect();
    let rows: Vec<Vec<_>> = rows.iter().map(|row| shown.iter().map(|at| row[*at].clone()).collect()).collect();
    table::render(&shown.iter().map(|at| header[*at].clone()).collect::<Vec<_>>(), &rows)
}

/// The column names and the rows of a query, as text.
pub async fn fetch(client: &Client, query: &str) -> Result<(Vec<String>, Vec<Vec<Option<String>>>), Failure> {
    let (mut header, mut rows) = (Vec::new(), Vec::new());
    for message in client.simple_query(query).await.map_err(|error| connect::describe(&error))? {
        match message {
            SimpleQueryMessage::RowDescription(columns) => {
                header = columns.iter().map(|column| column.name().to_owned()).collect();
            }
            SimpleQueryMessage::Row(row) => {
                rows.push((0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect())
            }
            _ => {}
        }
    }
    Ok((header, rows))
}
