//! One pass over the records of a file, in any format.

use encoding_rs::Encoding;

#[cfg(feature = "parquet")]
use crate::columnar::ParquetRecords;
use crate::error::shown;
use crate::features::{self, Features};
use crate::json_array::{self, Elements};
use crate::json_lines::{self, Keys};
use crate::layout::Layout;
#[cfg(not(feature = "parquet"))]
use crate::no_parquet::ParquetRecords;
#[cfg(not(feature = "xlsx"))]
use crate::no_xlsx::read_sheet;
use crate::sheet::Sheet;
use crate::targets::Fields;
use crate::text::Lines;
#[cfg(feature = "xlsx")]
use crate::workbook::read_sheet;
use crate::{Cell, Contents, Error, Header, Kind, Note, Options, Origin, Quoting, Record, Shape, Source, TableColumn};
use crate::{delimited, identifier};

#[derive(Clone, Debug)]
pub(crate) enum Format {
    Delimited(Layout),
    Sheet(Layout, Sheet),
    JsonLines(Keys),
    JsonArray(Keys),
    Parquet {
        names: Vec<String>,
        /// The kind and the SQL type of each field.
        types: Vec<(Kind, String)>,
        /// The shape of the column that takes each field, if that is known.
        targets: Vec<Option<Shape>>,
        notes: Vec<String>,
    },
}

impl Format {
    pub fn find(
        source: &Source,
        contents: Contents,
        encoding: &'static Encoding,
        options: &Options,
        table: Option<&[TableColumn]>,
    ) -> Result<Format, Error> {
        if contents == Contents::Zip {
            let sheet = read_sheet(source, options)?;
            return Ok(Format::Sheet(Layout::of_sheet(&sheet, options, table)?, sheet));
        }
        if contents == Contents::Parquet {
            let records = ParquetRecords::open(source, &[])?;
            let fields = Fields::new(records.names());
            let target = |position| match table {
                Some(table) => fields.column_in(table, position).map(|column| column.shape.clone()),
                None => fields.is_among(&options.text_columns, position).then_some(Shape::Scalar),
            };
            let (names, types) = (records.names(), records.types(table.is_none())?);
            let notes = Note::review(&records.notes(), &options.accepted)?;
            return Ok(Format::Parquet { targets: (0..names.len()).map(target).collect(), names, types, notes });
        }
        let is_column = |name: &str| table.into_iter().flatten().any(|it| identifier(&it.name) == identifier(name));
        let is_header = |line: &str| options.header != Header::Find || is_column(line);
        let opening = json_array::opening(source.lines(encoding)?)?;
        let collection = Features::of_collection(source.lines(encoding)?, table)?;
        let is_array = opening.starts_with(b"[{") || opening == b"[]" || collection.is_some();
        let is_json = options.separator.is_none()
            && (is_array
                || source.is_empty_json_lines()
                || json_lines::is_json_lines(source.lines(encoding)?, is_header)?);
        if !is_json {
            return Layout::find(source, encoding, options, table).map(Format::Delimited);
        }
        let flags = [
            ("--quoting", options.quoting.is_some()),
            ("--totals", options.totals.is_some()),
            ("--repeated-headers", options.repeated_headers.is_some()),
            ("--units", options.units.is_some()),
            ("--header", matches!(options.header, Header::OnLine(_))),
            ("--keep-empty-rows", options.keeps_empty_rows),
        ];
        if let Some((flag, _)) = flags.into_iter().find(|(_, is_given)| *is_given) {
            let format = if is_array { "a JSON array" } else { "JSON Lines" };
            return Err(Error::Unreadable(format!("{flag} does not apply to {format}")));
        }
        if !is_array && !source.is_named_json_lines() {
            json_lines::check_not_wrapped(source.lines(encoding)?, is_column)?;
        }
        let keys = Keys::new(collection.or_else(|| Features::of_sequence(source, table)));
        Ok(if is_array { Format::JsonArray(keys) } else { Format::JsonLines(keys) })
    }

    pub fn headings(&self) -> Vec<String> {
        match self {
            Format::Delimited(layout) | Format::Sheet(layout, _) => layout.names.clone(),
            Format::Parquet { names, .. } => names.clone(),
            Format::JsonLines(keys) | Format::JsonArray(keys) => keys.in_order(),
        }
    }
}

pub(crate) struct Records {
    reader: Reader,
    nulls: Vec<String>,
}

enum Reader {
    Delimited(Box<DelimitedRecords>),
    JsonLines { keys: Keys, lines: Lines, first_comment: Option<u64> },
    JsonArray { keys: Keys, elements: Elements },
    Parquet(Box<ParquetRecords>),
}

impl Records {
    pub fn open(
        source: &Source,
        encoding: &'static Encoding,
        format: &Format,
        options: &Options,
    ) -> Result<Records, Error> {
        let reader = match format {
            Format::Delimited(layout) => {
                Reader::Delimited(Box::new(DelimitedRecords::new(source.lines(encoding)?, None, layout, options)?))
            }
            Format::Sheet(layout, sheet) => {
                Reader::Delimited(Box::new(DelimitedRecords::new(sheet.lines()?, Some(sheet), layout, options)?))
            }
            Format::JsonArray(keys) => {
                let elements = match features::open_collection(source.lines(encoding)?)? {
                    Some(features) => features,
                    None => Elements::of_file(source.lines(encoding)?)?,
                };
                Reader::JsonArray { keys: keys.clone(), elements }
            }
            Format::JsonLines(keys) => {
                Reader::JsonLines { keys: keys.clone(), lines: source.lines(encoding)?, first_comment: None }
            }
            Format::Parquet { targets, .. } => Reader::Parquet(Box::new(ParquetRecords::open(source, targets)?)),
        };
        Ok(Records { reader, nulls: options.nulls.clone() })
    }

    pub fn next_record(&mut self) -> Result<Option<Record>, Error> {
        let record = match &mut self.reader {
            Reader::Parquet(records) => records.next_record()?,
            Reader::Delimited(records) => records.next_record()?,
            Reader::JsonArray { keys, elements } => {
                elements.next_element()?.map(|(line, text)| keys.record(line, text)).transpose()?
            }
            Reader::JsonLines { keys, lines, first_comment } => loop {
                let number = lines.number + 1;
                match lines.next()?.map(json_lines::trimmed) {
                    Some("") => {}
                    Some(line) if json_lines::is_comment(line) => *first_comment = first_comment.or(Some(number)),
                    Some(line) => break Some(keys.record(number, line.to_owned())?),
                    None => break None,
                }
            },
        };
        let Some(mut record) = record else { return Ok(None) };
        let is_null = |it: &&mut Cell| it.origin != Origin::Absent && self.nulls.contains(&it.text);
        record.cells.iter_mut().filter(is_null).for_each(|cell| *cell = Cell::default());
        Ok(Some(record))
    }

    /// Adds the keys that the pass has found to `format`, and returns its notes.
    pub fn finish(self, format: &mut Format) -> Result<Vec<String>, Error> {
        Ok(match self.reader {
            Reader::Delimited(records) => records.into_notes(),
            Reader::JsonLines { keys, first_comment, .. } => {
                *format = Format::JsonLines(keys);
                Vec::from_iter(first_comment.map(|line| format!("skipped comments, the first on line {line}")))
            }
            Reader::JsonArray { mut keys, elements } => {
                keys.features.iter_mut().try_for_each(|features| features.finish(&elements))?;
                *format = Format::JsonArray(keys);
                Vec::new()
            }
            Reader::Parquet(_) => Vec::new(),
        })
    }
}

/// The rows below a header, in a delimited file or in a sheet.
struct DelimitedRecords {
    lines: Lines,
    sheet: Option<Sheet>,
    layout: Layout,
    /// For each field: `--text` names it.
    is_literal: Vec<bool>,
    /// For each field: the first value that has lost its protecting apostrophe.
    unprotected: Vec<Option<String>>,
    empty_rows: u64,
    /// The line of the first row whose last value ends with a carriage return that is not quoted.
    first_return: Option<u64>,
}

impl DelimitedRecords {
    fn new(
        mut lines: Lines,
        sheet: Option<&Sheet>,
        layout: &Layout,
        options: &Options,
    ) -> Result<DelimitedRecords, Error> {
        while lines.number + 1 < layout.last_skipped_line && lines.next()?.is_some() {}
        let (fields, width) = (Fields::new(layout.names.clone()), layout.names.len());
        let is_literal = (0..width).map(|position| fields.is_among(&options.text_columns, position)).collect();
        Ok(DelimitedRecords {
            lines,
            sheet: sheet.cloned(),
            layout: layout.clone(),
            is_literal,
            unprotected: vec![None; width],
            empty_rows: 0,
            first_return: None,
        })
    }

    fn next_record(&mut self) -> Result<Option<Record>, Error> {
        let layout = &self.layout;
        while let Some(record) = match &self.sheet {
            Some(sheet) => sheet.next_record(&mut self.lines)?,
            None => delimited::next_record(&mut self.lines, layout.separator, layout.quoting, layout.row_end)?,
        } {
            if record.line <= layout.last_skipped_line || layout.quoting == Quoting::Backslash && record.raw == "\\." {
                continue;
            }
            if delimited::is_empty(&record) {
                let is_row = record.cells.len() == layout.names.len();
                let has_string = record.cells.iter().any(|cell| layout.is_deliberate(cell));
                self.empty_rows += u64::from(is_row && !has_string);
                if !(is_row && (has_string || layout.keeps_empty_rows)) {
                    continue;
                }
            }
            self.first_return = self.first_return.or(record.raw.ends_with('\r').then_some(record.line));
            let mut record = with_width_checked(record, &layout.names);
            for (position, cell) in record.cells.iter_mut().enumerate() {
                if layout.is_protected(cell) && !self.is_literal[position] {
                    self.unprotected[position].get_or_insert_with(|| shown(&cell.text));
                    cell.text.remove(0);
                }
            }
            return Ok(Some(record));
        }
        Ok(None)
    }

    fn into_notes(self) -> Vec<String> {
        let (line, count) = (self.layout.last_skipped_line, self.empty_rows);
        let titles = (!self.layout.titles.is_empty()).then(|| {
            let text = shown(&self.layout.titles.join(" / "));
            format!("skipped the lines above the header on line {line} as titles: {text} (see --header)")
        });
        let empty = (count > 0).then(|| match self.layout.keeps_empty_rows {
            true => format!("empty rows loaded: {count}"),
            false => format!("empty rows skipped: {count} (see --keep-empty-rows)"),
        });
        let unprotected = self.layout.names.iter().zip(self.unprotected).filter_map(|(name, value)| {
            Some(format!("column {name}: {} was read without its first apostrophe (see --text)", value?))
        });
        let kept_return =
            self.first_return.map(|line| format!("line {line}: its final carriage return was read as part of a value"));
        let of_cells = self.sheet.into_iter().flat_map(|sheet| sheet.notes);
        titles.into_iter().chain(empty).chain(kept_return).chain(unprotected).chain(of_cells).collect()
    }
}

/// Empty fields at the end of the header or of a row do not count.
fn with_width_checked(mut record: Record, names: &[String]) -> Record {
    let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
    let filled = record.cells.iter().rposition(|cell| !cell.is_blank()).map_or(0, |last| last + 1);
    if record.cells.len() < named || filled > names.len() {
        record.problem.get_or_insert_with(|| format!("expected {named} fields, found {}", record.cells.len()));
    }
    record.cells.truncate(names.len());
    record
}
