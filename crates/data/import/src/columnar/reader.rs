//! Assembles the records of a Parquet file from its columns.

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::schema::types::Type;
use serde_json::Value;

use super::arrow_types;
use super::conventions::{Conventions, RangeIndex};
use super::cursor::Cursor;
use super::footer;
use super::padding::Padding;
use super::scalar::Scalar;
use super::schema::{self, Node, Shape};
use crate::{Cell, Error, Kind, Origin, Record};

const BATCH_RECORDS: usize = 256;

pub struct ParquetFile {
    file: SerializedFileReader<File>,
    fields: Vec<(String, Node)>,
    /// For each field: why its values cannot be read.
    problems: Vec<Option<String>>,
    /// It follows the fields.
    index: Option<RangeIndex>,
    cursors: Vec<Cursor>,
    /// For each cursor.
    paddings: Vec<Option<Padding>>,
    next_group: usize,
    /// The records of the current row group that the cursors have not loaded.
    unloaded: usize,
    loaded: usize,
}

impl ParquetFile {
    pub fn open(path: &Path) -> Result<ParquetFile, Error> {
        let file = File::open(path)?;
        if guarded(|| footer::schema_depth(&file))? > schema::GROUP_DEPTH_MAX {
            return Err(Error::Unreadable("the schema of the Parquet file is nested too deeply".to_owned()));
        }
        let file = guarded(|| SerializedFileReader::new(file))?;
        let mut fields = schema::fields(file.metadata().file_metadata().schema()).map_err(Error::Unreadable)?;
        let arrow_types = arrow_types::of(file.metadata().file_metadata())
            .ok_or_else(|| Error::Unreadable("the Arrow schema of the Parquet file is damaged".to_owned()))?;
        for (name, node) in &mut fields {
            if let Some(types) = arrow_types.get(name.as_str()).filter(|types| types.len() == node.columns.len()) {
                node.refine(types);
            }
        }
        let metadata = file.metadata().file_metadata();
        let conventions = Conventions::of(metadata);
        let types = metadata.schema().get_fields();
        let problems = fields.iter_mut().zip(types).map(|((_, node), ty)| apply(&conventions, ty, node)).collect();
        let index = conventions.range_index().filter(|index| fields.iter().all(|(name, _)| *name != index.name));
        let (cursors, paddings) = (Vec::new(), Vec::new());
        Ok(ParquetFile { file, fields, problems, index, cursors, paddings, next_group: 0, unloaded: 0, loaded: 0 })
    }

    /// Prepares a field for the shape of the column that takes it.
    pub fn adapt(&mut self, field: usize, target: &crate::Shape) {
        self.fields.get_mut(field).into_iter().for_each(|(_, node)| node.adapt_to(target));
    }

    pub fn is_from_duckdb(&self) -> bool {
        self.file.metadata().file_metadata().created_by().is_some_and(|writer| writer.starts_with("DuckDB"))
    }

    pub fn row_count(&self) -> u64 {
        self.file.metadata().file_metadata().num_rows() as u64
    }

    pub fn names(&self) -> Vec<String> {
        self.fields.iter().map(|(name, _)| name).chain(self.index.iter().map(|it| &it.name)).cloned().collect()
    }

    /// The kind and the SQL type of each column.
    pub fn types(&self) -> Vec<(Kind, String)> {
        let index = self.index.iter().map(|_| (Kind::Integer, Kind::Integer.sql_type().to_owned()));
        self.fields.iter().map(|(_, node)| node.column_type()).chain(index).collect()
    }

    /// Only its cells and its problem are set.
    pub fn next_record(&mut self) -> Result<Option<Record>, Error> {
        guarded(|| if self.loaded > 0 || self.load()? { self.assemble().map(Some) } else { Ok(None) })
    }

    /// Returns false at the end of the file.
    fn load(&mut self) -> Result<bool, ParquetError> {
        while self.unloaded == 0 {
            if self.next_group == self.file.num_row_groups() {
                return Ok(false);
            }
            let group = self.file.get_row_group(self.next_group)?;
            let columns = group.metadata().schema_descr().columns().iter().enumerate();
            let cursors = columns.map(|(index, column)| Ok(Cursor::new(group.get_column_reader(index)?, column)));
            self.cursors = cursors.collect::<Result<_, ParquetError>>()?;
            let padding = |column| Padding::find(self.file.metadata().file_metadata(), self.next_group, column);
            self.paddings = (0..self.cursors.len()).map(padding).collect();
            (self.unloaded, self.next_group) = (group.metadata().num_rows().try_into()?, self.next_group + 1);
        }
        self.loaded = self.unloaded.min(BATCH_RECORDS);
        self.unloaded -= self.loaded;
        self.cursors.iter_mut().try_for_each(|cursor| cursor.fill(self.loaded)).map(|()| true)
    }

    fn assemble(&mut self) -> Result<Record, ParquetError> {
        self.loaded -= 1;
        let mut record = Record::default();
        for ((name, node), problem) in self.fields.iter().zip(&self.problems) {
            let mut assembler =
                Assembler { cursors: &mut self.cursors, paddings: &mut self.paddings, has_invalid_value: false };
            let cell = assembler.cell(node)?;
            record.cells.push(Cell { problem: problem.clone().filter(|_| !cell.is_blank()), ..cell });
            if assembler.has_invalid_value {
                record.problem = Some(format!("the value of {name} is invalid or out of range"));
            }
        }
        if let Some(index) = &mut self.index {
            record
                .cells
                .push(Cell { problem: index.problem.clone(), ..Cell::new(index.next.to_string(), Origin::Typed) });
            index.next += index.step;
        }
        Ok(record)
    }
}

/// Gives a top-level field the type that its writer means. Returns the problem of its values if that cannot be read.
fn apply(conventions: &Conventions<'_>, field: &Type, node: &mut Node) -> Option<String> {
    if conventions.is_from_spark() {
        node.assume_utc();
    }
    match (conventions.scalar_of(field), &mut node.shape) {
        (Err(what), _) => return Some(format!("it has {what}, which is not supported (see --skip-column)")),
        (Ok(Some(meant)), Shape::Scalar(scalar)) => *scalar = meant,
        (Ok(_), _) => {}
    }
    None
}

/// The library panics on some damaged files.
fn guarded<T>(read: impl FnOnce() -> Result<T, ParquetError>) -> Result<T, Error> {
    let why = match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it cannot be decoded".to_owned(),
    };
    Err(Error::Unreadable(format!("the Parquet file is damaged, incomplete or of an unsupported kind ({why})")))
}

struct Assembler<'a> {
    cursors: &'a mut [Cursor],
    paddings: &'a mut [Option<Padding>],
    has_invalid_value: bool,
}

impl Assembler<'_> {
    fn cell(&mut self, node: &Node) -> Result<Cell, ParquetError> {
        let Shape::Scalar(scalar) = node.shape else {
            let value = Some(self.value(node)?).filter(|value| !value.is_null());
            let Some(text) = value.map(|value| value.to_string()) else { return Ok(Cell::default()) };
            // The strings of a list are the text forms of an array's elements, even if those are JSON.
            let has_strings = matches!(&node.shape, Shape::List { element, .. }
                if matches!(element.shape, Shape::Scalar(Scalar::Text | Scalar::Json)));
            let exact = (has_strings && text != "[]").then(|| Kind::Array.shape().text_of(&text)).flatten();
            return Ok(Cell { text, origin: Origin::Json, exact, problem: None });
        };
        let origin = if matches!(scalar, Scalar::Text | Scalar::Json) { Origin::Quoted } else { Origin::Typed };
        Ok(self.text(scalar, node.columns.start)?.map(|text| Cell::new(text, origin)).unwrap_or_default())
    }

    fn text(&mut self, scalar: Scalar, column: usize) -> Result<Option<String>, ParquetError> {
        let text = self.cursors[column].advance()?.map(|(values, index)| scalar.text(values, index));
        self.has_invalid_value |= text == Some(None);
        let mut text = text.flatten();
        if let (Scalar::Decimal { .. }, Some(text), Some(padding)) = (scalar, &mut text, &mut self.paddings[column]) {
            padding.remove(text);
        }
        Ok(text)
    }

    fn value(&mut self, node: &Node) -> Result<Value, ParquetError> {
        let first = node.columns.start;
        let definition = self.cursors[first].definition()?;
        match &node.shape {
            Shape::Scalar(scalar) => Ok(self.text(*scalar, first)?.map_or(Value::Null, |text| json(*scalar, text))),
            _ if definition < node.defined => self.skip(node).map(|()| Value::Null),
            Shape::Struct(fields) => fields.iter().map(|(name, it)| Ok((name.clone(), self.value(it)?))).collect(),
            Shape::List { element, repeated, is_map } => {
                let mut elements = Vec::new();
                if definition == node.defined {
                    self.skip(node)?;
                } else {
                    while elements.is_empty() || self.cursors[first].repetition() == *repeated {
                        elements.push(self.value(element)?);
                    }
                }
                Ok(if *is_map { elements.into_iter().filter_map(map_entry).collect() } else { elements.into() })
            }
        }
    }

    /// NULL and an empty list take one entry in each of their columns.
    fn skip(&mut self, node: &Node) -> Result<(), ParquetError> {
        self.cursors[node.columns.clone()].iter_mut().try_for_each(|cursor| cursor.advance().map(drop))
    }
}

fn json(scalar: Scalar, text: String) -> Value {
    let is_bare = scalar.kind().is_number() || scalar == Scalar::Boolean;
    is_bare.then(|| serde_json::from_str(&text).ok()).flatten().unwrap_or(Value::String(text))
}

fn map_entry(entry: Value) -> Option<(String, Value)> {
    let Value::Object(entry) = entry else { return None };
    let mut parts = entry.into_values();
    let key = parts.next()?;
    Some((key.as_str().map_or_else(|| key.to_string(), str::to_owned), parts.next()?))
}
