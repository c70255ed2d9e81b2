//! Numbers the rows that have no value for an automatic column.
//!
//! MySQL and SQLite continue after the largest value so far, which a sequence does not. Other rows of the dump may refer to
//! those numbers, so both passes compute them.

use super::definition::TableDefinition;
use super::insert::Literal;

#[derive(Clone, Debug)]
pub struct Counter {
    pub column: String,
    next: i128,
}

impl Counter {
    pub fn of(table: &TableDefinition) -> Option<Counter> {
        let column = table.columns.iter().find(|column| column.auto_increment)?;
        Some(Counter { column: column.name.clone(), next: table.next_id.max(1) })
    }

    /// The position of the automatic column among those of an INSERT. It is appended if they lack it.
    pub fn position_in(&self, names: &mut Vec<String>) -> usize {
        names.iter().position(|name| *name == self.column).unwrap_or_else(|| {
            names.push(self.column.clone());
            names.len() - 1
        })
    }

    pub fn fill(&mut self, values: &mut Vec<Literal>, position: usize) {
        values.resize(values.len().max(position + 1), Literal::Default);
        let used = match &values[position] {
            Literal::Null | Literal::Default => Some(self.next),
            Literal::Number(digits) => digits.parse().ok(),
            Literal::Text(digits) => String::from_utf8_lossy(digits).parse().ok(),
            Literal::Blob(_) => None,
        };
        if let Some(used) = used {
            values[position] = Literal::Number(used.to_string());
            self.next = self.next.max(used.saturating_add(1));
        }
    }
}
