//! Writes rows to a Parquet file, a row group at a time.
//!
//! With numerics, timestamps or arrays the export runs its query twice, first to see whether the values fit. A NaN,
//! more than 38 digits or a second dimension makes the column text.

use std::io::Write;
use std::sync::Arc;

use parquet::basic::{Compression, LogicalType, Repetition, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type, TypePtr};

use super::Values;
use super::padding::Padding;
use super::text::{ExportType, FIXED_BYTES, array_elements};
use crate::Error;
use crate::error::shown;

/// About the memory that the rows of one row group take.
const GROUP_BYTES: usize = 64 << 20;

/// What a buffered value takes besides its text.
const VALUE_OVERHEAD: usize = 32;

#[derive(Clone, Debug)]
pub struct ExportColumn {
    pub name: String,
    /// For an array, the type of its elements.
    pub ty: ExportType,
    pub is_array: bool,
}

pub struct ParquetWriter<W: Write + Send> {
    file: SerializedFileWriter<W>,
    buffers: Vec<Buffer>,
    buffered_bytes: usize,
}

/// The entries of one column in the next row group.
struct Buffer {
    column: ExportColumn,
    definitions: Vec<i16>,
    /// Empty unless the column is an array.
    repetitions: Vec<i16>,
    values: Values,
    /// For each decimal, the zeros that the column's scale has added.
    padding: Vec<u8>,
}

impl<W: Write + Send> ParquetWriter<W> {
    pub fn new(out: W, columns: Vec<ExportColumn>) -> Result<ParquetWriter<W>, Error> {
        let fields = columns.iter().map(field).collect::<Result<_, _>>()?;
        let schema = Type::group_type_builder("schema").with_fields(fields).build()?;
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let file = SerializedFileWriter::new(out, Arc::new(schema), Arc::new(properties))?;
        Ok(ParquetWriter { file, buffers: columns.into_iter().map(Buffer::new).collect(), buffered_bytes: 0 })
    }

    /// `row` has PostgreSQL's text forms, with dates in the ISO style and in UTC.
    pub fn write<'a>(&mut self, row: impl Iterator<Item = Option<&'a str>>) -> Result<(), Error> {
        for (buffer, text) in self.buffers.iter_mut().zip(row) {
            self.buffered_bytes += text.map_or(0, str::len) + VALUE_OVERHEAD;
            buffer.push(text).ok_or_else(|| {
                let (name, value) = (&buffer.column.name, shown(text.unwrap_or_default()));
                Error::Unreadable(format!("Parquet has no form for {value} in column {name}; cast the column to text"))
            })?;
        }
        if self.buffered_bytes >= GROUP_BYTES { self.write_group() } else { Ok(()) }
    }

    pub fn finish(mut self) -> Result<(), Error> {
        if self.buffered_bytes > 0 {
            self.write_group()?;
        }
        Ok(self.file.into_inner()?.flush()?)
    }

    fn write_group(&mut self) -> Result<(), Error> {
        for (column, buffer) in self.buffers.iter().enumerate() {
            if buffer.padding.iter().any(|zeros| *zeros > 0) {
                let entry = Padding::encode(self.file.flushed_row_groups().len(), column, &buffer.padding)?;
                self.file.append_key_value_metadata(entry);
            }
        }
        let (mut group, mut buffers) = (self.file.next_row_group()?, self.buffers.iter_mut());
        while let Some((mut column, buffer)) = group.next_column()?.zip(buffers.next()) {
            std::mem::replace(buffer, Buffer::new(buffer.column.clone())).write_to(column.untyped())?;
            column.close()?;
        }
        group.close()?;
        self.buffered_bytes = 0;
        Ok(())
    }
}

fn field(column: &ExportColumn) -> Result<TypePtr, ParquetError> {
    let (physical, logical) = column.ty.parquet_types();
    let name = if column.is_array { "element" } else { &column.name };
    let mut scalar = Type::primitive_type_builder(name, physical).with_logical_type(logical);
    if physical == Physical::FIXED_LEN_BYTE_ARRAY {
        scalar = scalar.with_length(FIXED_BYTES);
    }
    if let ExportType::Decimal { precision, scale } = column.ty {
        scalar = scalar.with_precision(precision).with_scale(scale);
    }
    let scalar = Arc::new(scalar.with_repetition(Repetition::OPTIONAL).build()?);
    if !column.is_array {
        return Ok(scalar);
    }
    let list = Type::group_type_builder("list").with_repetition(Repetition::REPEATED).with_fields(vec![scalar]);
    let array = Type::group_type_builder(&column.name).with_repetition(Repetition::OPTIONAL);
    array.with_logical_type(Some(LogicalType::List)).with_fields(vec![Arc::new(list.build()?)]).build().map(Arc::new)
}

impl Buffer {
    fn new(column: ExportColumn) -> Buffer {
        let values = Values::new(column.ty.parquet_types().0);
        Buffer { column, definitions: Vec::new(), repetitions: Vec::new(), values, padding: Vec::new() }
    }

    /// The definition levels of an array are 0 for NULL, 1 if it is empty, 2 for a NULL element and 3 for a value.
    fn push(&mut self, text: Option<&str>) -> Option<()> {
        if !self.column.is_array {
            return self.push_scalar(text, 0);
        }
        let elements = text.map_or(Some(Vec::new()), array_elements)?;
        if elements.is_empty() {
            self.definitions.push(text.is_some().into());
        }
        self.repetitions.extend((0..elements.len().max(1)).map(|position| i16::from(position > 0)));
        elements.iter().try_for_each(|element| self.push_scalar(element.as_deref(), 2))
    }

    fn push_scalar(&mut self, text: Option<&str>, level_of_null: i16) -> Option<()> {
        self.definitions.push(level_of_null + i16::from(text.is_some()));
        if let (ExportType::Decimal { scale, .. }, Some(text)) = (self.column.ty, text) {
            let digits = text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
            self.padding.push((scale as usize).checked_sub(digits)? as u8);
        }
        text.map_or(Some(()), |text| self.column.ty.push(text, &mut self.values))
    }

    fn write_to(self, writer: &mut ColumnWriter<'_>) -> Result<usize, ParquetError> {
        use ColumnWriter::*;
        let (defs, reps) = (Some(&self.definitions[..]), self.column.is_array.then_some(&self.repetitions[..]));
        match (writer, &self.values) {
            (BoolColumnWriter(writer), Values::Boolean(values)) => writer.write_batch(values, defs, reps),
            (Int32ColumnWriter(writer), Values::Int32(values)) => writer.write_batch(values, defs, reps),
            (Int64ColumnWriter(writer), Values::Int64(values)) => writer.write_batch(values, defs, reps),
            (FloatColumnWriter(writer), Values::Float(values)) => writer.write_batch(values, defs, reps),
            (DoubleColumnWriter(writer), Values::Double(values)) => writer.write_batch(values, defs, reps),
            (ByteArrayColumnWriter(writer), Values::Bytes(values)) => writer.write_batch(values, defs, reps),
            (FixedLenByteArrayColumnWriter(writer), Values::Fixed(values)) => writer.write_batch(values, defs, reps),
            _ => unreachable!("the schema and the buffers are made from the same types"),
        }
    }
}
