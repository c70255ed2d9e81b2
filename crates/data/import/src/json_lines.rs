//! Splits JSON Lines into records: one object on each line, whose keys are the columns.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::source::Lines;
use crate::{Cell, Error, Origin, Record};

/// PostgreSQL's limit on the columns of a table.
const KEYS_MAX: usize = 1600;

/// The keys that were seen so far, each with the position of its cell.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys(BTreeMap<String, usize>);

impl Keys {
    pub fn in_order(&self) -> Vec<String> {
        let by_position: BTreeMap<usize, &String> = self.0.iter().map(|(key, position)| (*position, key)).collect();
        by_position.into_values().cloned().collect()
    }

    pub fn next_record(&mut self, lines: &mut Lines) -> Result<Option<Record>, Error> {
        let raw = loop {
            match lines.next()?.map(str::trim) {
                Some("") => {}
                Some(line) => break line.to_owned(),
                None => return Ok(None),
            }
        };
        let (mut cells, mut problem) = (Vec::new(), None);
        match serde_json::from_str(&raw) {
            Ok(Value::Object(object)) => object.into_iter().for_each(|(key, value)| self.place(key, value, &mut cells)),
            Ok(_) => problem = Some("it is not a JSON object".to_owned()),
            Err(error) => problem = Some(format!("it is not a complete JSON object (at character {})", error.column())),
        }
        if self.0.len() > KEYS_MAX {
            return Err(Error::Unreadable(format!("its objects have more than {KEYS_MAX} different keys")));
        }
        Ok(Some(Record { line: lines.number, raw, cells, problem }))
    }

    fn place(&mut self, key: String, value: Value, cells: &mut Vec<Cell>) {
        let next = self.0.len();
        let position = *self.0.entry(key).or_insert(next);
        cells.resize(cells.len().max(position + 1), Cell::default());
        cells[position] = match value {
            Value::Null => Cell::default(),
            Value::String(text) => Cell { text, origin: Origin::JsonString },
            other => Cell { text: other.to_string(), origin: Origin::Json },
        };
    }
}

/// A JSON array as a PostgreSQL array literal.
pub(crate) fn array_literal(value: &Value) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    match value {
        Value::Array(elements) => format!("{{{}}}", elements.iter().map(array_literal).collect::<Vec<_>>().join(",")),
        Value::Null => "NULL".to_owned(),
        Value::String(text) => quoted(text),
        other => quoted(&other.to_string()),
    }
}
