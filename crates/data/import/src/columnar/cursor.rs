//! Reads one column of a row group, an entry at a time.

use parquet::basic::Type;
use parquet::column::reader::ColumnReader;
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::ColumnDescriptor;

use super::Values;

pub struct Cursor {
    reader: ColumnReader,
    physical: Type,
    /// The definition level of a value that is not NULL.
    defined: i16,
    /// The entries of whole records. Levels that are always 0 are not stored.
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    entries: usize,
    values: Values,
    next_entry: usize,
    next_value: usize,
}

impl Cursor {
    pub fn new(reader: ColumnReader, column: &ColumnDescriptor) -> Cursor {
        let (physical, defined) = (column.physical_type(), column.max_def_level());
        let (definitions, repetitions, values) = (Vec::new(), Vec::new(), Values::new(physical));
        Cursor { reader, physical, defined, definitions, repetitions, entries: 0, values, next_entry: 0, next_value: 0 }
    }

    /// Replaces the buffered entries by those of the next `records` records.
    pub fn fill(&mut self, records: usize) -> Result<()> {
        use ColumnReader::*;
        self.definitions.clear();
        self.repetitions.clear();
        (self.values, self.next_entry, self.next_value) = (Values::new(self.physical), 0, 0);
        let (defs, reps) = (Some(&mut self.definitions), Some(&mut self.repetitions));
        let (read, _, entries) = match (&mut self.reader, &mut self.values) {
            (BoolColumnReader(reader), Values::Boolean(values)) => reader.read_records(records, defs, reps, values),
            (Int32ColumnReader(reader), Values::Int32(values)) => reader.read_records(records, defs, reps, values),
            (Int64ColumnReader(reader), Values::Int64(values)) => reader.read_records(records, defs, reps, values),
            (Int96ColumnReader(reader), Values::Int96(values)) => reader.read_records(records, defs, reps, values),
            (FloatColumnReader(reader), Values::Float(values)) => reader.read_records(records, defs, reps, values),
            (DoubleColumnReader(reader), Values::Double(values)) => reader.read_records(records, defs, reps, values),
            (ByteArrayColumnReader(reader), Values::Bytes(values)) => reader.read_records(records, defs, reps, values),
            (FixedLenByteArrayColumnReader(reader), Values::Fixed(values)) => {
                reader.read_records(records, defs, reps, values)
            }
            _ => Err(ParquetError::General("a column has another type than the schema says".to_owned())),
        }?;
        self.entries = entries;
        if read == records { Ok(()) } else { Err(too_short()) }
    }

    /// The definition level of the next entry.
    pub fn definition(&self) -> Result<i16> {
        let level = self.definitions.get(self.next_entry).copied().unwrap_or(0);
        if self.next_entry < self.entries { Ok(level) } else { Err(too_short()) }
    }

    /// The repetition level of the next entry, which is 0 at the start of a record.
    pub fn repetition(&self) -> i16 {
        self.repetitions.get(self.next_entry).copied().unwrap_or(0)
    }

    /// Passes the next entry. If it has a value, returns the values and its index in them.
    pub fn advance(&mut self) -> Result<Option<(&Values, usize)>> {
        let value = (self.definition()? == self.defined).then_some((&self.values, self.next_value));
        self.next_entry += 1;
        self.next_value += usize::from(value.is_some());
        Ok(value)
    }
}

fn too_short() -> ParquetError {
    ParquetError::General("a column has fewer values than the file has rows".to_owned())
}
