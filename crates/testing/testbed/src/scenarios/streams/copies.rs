//! Reads the rows of the bank from wherever a consumer has put them.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use crate::cluster::Session;
use crate::error::Result;

/// The other values of each row, by its table and id.
pub type Rows = BTreeMap<(String, String), String>;

pub fn in_database(url: &str) -> Result<Rows> {
    let query = "SELECT concat_ws(' ', 'accounts', id, place, balance) FROM accounts
                 UNION ALL SELECT concat_ws(' ', 'transfers', id, amount) FROM transfers";
    Ok(replay(&Session::connect(url)?.column::<String>(query)?.join("\n")))
}

pub fn in_file(path: &Path) -> Result<Rows> {
    Ok(replay(&std::fs::read_to_string(path)?))
}

pub fn in_feed(dir: &Path) -> Result<Rows> {
    let mut files: Vec<_> = dir.read_dir()?.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "ndjson"));
    files.sort();
    let mut lines = Vec::new();
    for file in files {
        for line in std::fs::read_to_string(file)?.lines() {
            let message: Value = serde_json::from_str(line)?;
            let (table, row) = (message["value"]["source"]["table"].as_str(), &message["value"]["after"]);
            let values = [&message["key"]["id"], &row["place"], &row["balance"], &row["amount"]];
            let values: Vec<String> = values.into_iter().filter(|it| !it.is_null()).map(Value::to_string).collect();
            lines.extend(table.map(|table| format!("{table} {}", values.join(" "))));
        }
    }
    Ok(replay(&lines.join("\n")))
}

/// The number of rows that are missing, different or superfluous.
pub fn differences(copy: &Rows, original: &Rows) -> u64 {
    let wrong = original.iter().filter(|(key, values)| copy.get(*key) != Some(*values)).count();
    (wrong + copy.keys().filter(|key| !original.contains_key(*key)).count()) as u64
}

/// Each line has a table, an id, and the row's other values. A line without those deletes the row.
fn replay(lines: &str) -> Rows {
    let mut rows = Rows::new();
    for line in lines.lines() {
        let mut words = line.splitn(3, ' ').map(str::to_owned);
        let key = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        match words.next() {
            Some(values) => rows.insert(key, values),
            None => rows.remove(&key),
        };
    }
    rows
}
