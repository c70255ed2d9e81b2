//! The second pass over a dump: it converts the rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::counter::Counter;
use super::insert::{Insert, InsertedRow, Literal};
use super::statements::Statements;
use super::table::{Destination, DumpTable};
use super::{Database, Dump, is_null, is_system_table};
use crate::{BadRow, Error, Row, narrowing};

/// The table and the columns that a row has values for.
#[derive(Debug, PartialEq, Eq)]
pub struct RowShape {
    /// As SQL.
    pub table: String,
    /// For each value of the INSERT. The values of computed columns have none.
    destinations: Vec<Option<Destination>>,
    /// The number of values that the INSERT has.
    width: usize,
    /// The position of the value that the table's counter fills. It may follow those of the INSERT.
    automatic: Option<usize>,
}

impl RowShape {
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        self.destinations.iter().flatten().map(|destination| destination.name.as_str())
    }
}

/// A table, and the columns that an INSERT lists or else the number of its values.
type ShapeKey = (String, Result<Vec<String>, usize>);

pub struct DumpRows<'a> {
    dump: &'a Dump,
    statements: Statements,
    database: Database,
    /// The shapes of the current database. A dump of SQLite has a statement for each row.
    shapes: BTreeMap<ShapeKey, Arc<RowShape>>,
    /// The counters of the new tables, by [`RowShape::table`].
    counters: BTreeMap<String, Counter>,
    insert: Option<(Insert, Option<Arc<RowShape>>)>,
}

impl<'a> DumpRows<'a> {
    pub(super) fn new(dump: &'a Dump) -> Result<DumpRows<'a>, Error> {
        let new_tables = dump.tables.iter().filter(|table| table.existing.is_none());
        let counters = new_tables.filter_map(|table| Some((table.sql_name(), table.counter.clone()?))).collect();
        Ok(DumpRows {
            dump,
            counters,
            statements: dump.statements()?,
            database: Database::default(),
            shapes: BTreeMap::new(),
            insert: None,
        })
    }

    /// The outer error ends the dump, and the inner one concerns only its row.
    pub fn next_row(&mut self) -> Result<Option<(Arc<RowShape>, Result<Row, BadRow>)>, Error> {
        loop {
            if let Some((mut insert, shape)) = self.insert.take()
                && let Some(row) = insert.next_row()?
            {
                let shape = shape.map_or_else(|| self.shape(&insert, &row), Ok)?;
                let raw = String::from_utf8_lossy(&insert.text()[row.span.clone()]).into_owned();
                let converted = self.convert(&shape, row, raw);
                self.insert = Some((insert, Some(shape.clone())));
                return Ok(Some((shape, converted)));
            }
            let Some(statement) = self.statements.next()? else { return Ok(None) };
            match statement.keywords().first().map(String::as_str) {
                Some("USE") => {
                    (self.database, self.shapes) = (Database::of(&statement).unwrap_or_default(), BTreeMap::new())
                }
                Some("INSERT" | "REPLACE") if !self.database.is_system => {
                    let insert = Insert::parse(statement, self.dump.dialect)?;
                    self.insert = (!is_system_table(self.dump.dialect, &insert.table)).then_some((insert, None));
                }
                _ => {}
            }
        }
    }

    fn shape(&mut self, insert: &Insert, first: &InsertedRow) -> Result<Arc<RowShape>, Error> {
        let key = (insert.table.clone(), insert.columns.clone().ok_or(first.values.len()));
        if let Some(shape) = self.shapes.get(&key) {
            return Ok(shape.clone());
        }
        let unreadable = |why: String| Error::Unreadable(format!("line {}: {why}", first.line));
        let is_named = |table: &&DumpTable| table.name == insert.table && table.database == self.database.name;
        let table = self.dump.tables.iter().find(is_named).ok_or_else(|| unreadable("it names no table".to_owned()))?;
        let mut names = key.1.clone().unwrap_or_else(|width| table.implied_columns(width));
        let width = names.len();
        let automatic = self.counters.get(&table.sql_name()).map(|counter| counter.position_in(&mut names));
        let destinations = names.iter().map(|name| table.destination(name)).collect::<Result<_, _>>();
        let shape = Arc::new(RowShape {
            table: table.sql_name(),
            destinations: destinations.map_err(unreadable)?,
            width,
            automatic,
        });
        Ok(self.shapes.entry(key).or_insert(shape).clone())
    }

    fn convert(&mut self, shape: &RowShape, mut row: InsertedRow, raw: String) -> Result<Row, BadRow> {
        let (line, expected, found) = (row.line, shape.width, row.values.len());
        if expected != found {
            return Err(BadRow {
                line,
                column: None,
                problem: format!("expected {expected} values, found {found}"),
                raw,
            });
        }
        if let Some((counter, position)) = self.counters.get_mut(&shape.table).zip(shape.automatic) {
            counter.fill(&mut row.values, position);
        }
        let (mut values, mut defaults) = (Vec::with_capacity(found), Vec::new());
        for (destination, value) in shape.destinations.iter().zip(row.values) {
            let Some(Destination { name, form, kind, base, has_sequence, labelled }) = destination else { continue };
            let value = if is_null(&value, &self.dump.nulls) { Literal::Null } else { value };
            defaults
                .extend((value == Literal::Default || value == Literal::Null && *has_sequence).then_some(values.len()));
            let converted = match (labelled, value) {
                (Some(ty), Literal::Number(number)) => {
                    ty.labels_of(&number).map(Some).ok_or_else(|| format!("the {} has no value {number}", ty.name))
                }
                (_, value) => form.convert(value, self.dump.dialect, self.dump.encoding()),
            };
            let check = |value: &String| narrowing::check(value, *kind, base, &self.dump.accepted);
            match converted.and_then(|value| value.iter().try_for_each(check).map(|()| value)) {
                Ok(value) => values.push(value),
                Err(problem) => return Err(BadRow { line, column: Some(name.clone()), problem, raw }),
            }
        }
        Ok(Row { line, raw, values, defaults, generated: Vec::new() })
    }
}
