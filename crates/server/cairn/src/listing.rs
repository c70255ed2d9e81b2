//! Prints the result of a query for the verbs that list something.

use serde_json::Value;
use tokio_postgres::{Client, SimpleQueryMessage};
use unicode_width::UnicodeWidthStr;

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
    let header: Vec<String> = shown.iter().map(|at| header[*at].clone()).collect();
    // Scripts read the output too, so only a terminal gets another form.
    match rustix::termios::tcgetwinsize(std::io::stdout()).ok().filter(|size| size.ws_col > 0 && !rows.is_empty()) {
        Some(size) => fitted(&header, &rows, size.ws_col.into()),
        None => table::render(&header, &rows),
    }
}

/// Leaves out empty columns, gives sizes and times a unit, and prints a block for each row if the table is still too wide.
fn fitted(header: &[String], rows: &[Vec<Option<String>>], width: usize) -> String {
    let has_values = |at: &usize| rows.iter().any(|row| row[*at].as_ref().is_some_and(|text| !text.is_empty()));
    let (mut names, mut cells) = (Vec::new(), vec![Vec::new(); rows.len()]);
    for at in (0..header.len()).filter(has_values) {
        let unit = UNITS.iter().find_map(|(suffix, steps)| Some((header[at].strip_suffix(suffix)?, *steps)));
        names.push(unit.map_or(header[at].as_str(), |(name, _)| name).to_owned());
        for (row, cells) in rows.iter().zip(&mut cells) {
            let amount = row[at].as_deref().and_then(|text| text.parse().ok());
            cells.push(
                unit.zip(amount).map(|((_, steps), amount)| with_unit(amount, steps)).or_else(|| row[at].clone()),
            );
        }
    }
    let table = table::render(&names, &cells);
    if table.lines().all(|line| line.width() <= width) { table } else { table::expand(&names, &cells) }
}

/// The suffixes of columns, each with its units and their sizes in ascending order.
const UNITS: [(&str, &[(&str, f64)]); 2] = [
    ("_bytes", &[("B", 1.0), ("KiB", 1024.0), ("MiB", 1_048_576.0), ("GiB", 1_073_741_824.0)]),
    ("_ms", &[("ms", 1.0), ("s", 1e3), ("min", 6e4), ("h", 3.6e6)]),
];

fn with_unit(amount: f64, units: &[(&str, f64)]) -> String {
    let (name, size) = units.iter().rfind(|(_, size)| amount >= *size).unwrap_or(&units[0]);
    format!("{:.*} {name}", usize::from(*size > 1.0), amount / size)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_fits_the_terminal() {
        let header = ["node", "disk", "size_bytes", "silent_ms"].map(str::to_owned);
        let rows = [[Some("1"), None, Some("3145728"), Some("40")].map(|it| it.map(str::to_owned)).to_vec()];
        assert_eq!(fitted(&header, &rows, 30).lines().nth(2), Some("    1 | 3.0 MiB | 40 ms"));
        assert_eq!(fitted(&header, &rows, 20), "-[ RECORD 1 ]-\nnode   | 1\nsize   | 3.0 MiB\nsilent | 40 ms\n");
    }
}
