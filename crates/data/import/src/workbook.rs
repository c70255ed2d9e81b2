//! Decodes one sheet of an Excel workbook. Its cells are streamed, but strings, styles and merged ranges are in memory.

mod cell;
mod formulas;
mod number_format;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Write};
use std::ops::Range;
use std::path::Path;

use calamine::{DataRef, ExcelDateTime, Reader, SheetType, SheetVisible, Xlsx, XlsxError};
use zip::ZipArchive;

use self::cell::{Position, cell_name};
use self::formulas::Formulas;
use crate::error::{listed, shown};
use crate::sheet::{Sheet, SheetCell};
use crate::{Error, Loss, MergedNumbers, Note, Options, Percent, Source, date, number};

type Workbook = Xlsx<BufReader<File>>;

/// The limit for the XML of the shared strings, and for that of the styles.
const SHARED_BYTES_MAX: u64 = 256 << 20;

/// Excel's limits.
const ROWS_MAX: u32 = 1 << 20;
const COLUMNS_MAX: u32 = 1 << 14;
/// The days from the start of 1900 to the end of 9999.
const DAYS_MAX: f64 = 2_958_466.0;
/// A larger number in the format of a time of day is a timestamp whose date is hidden.
const DURATION_DAYS_MAX: f64 = 3_650.0;
/// A spreadsheet keeps 15 digits of a number.
const EXACT_INTEGER_MAX: f64 = 1e15;

pub(crate) fn read_sheet(source: &Source, options: &Options) -> Result<Sheet, Error> {
    check_shared_parts(source)?;
    let mut workbook: Workbook = Xlsx::new(BufReader::new(source.open()?)).map_err(damaged)?;
    let name = choose_sheet(&mut workbook, options.sheet.as_deref())?;
    let merged = workbook.merge_cells_by_sheet_name(&name).map_err(damaged)?;
    let merged = merged.into_iter().filter(|it| it.end.0 > it.start.0).map(|it| (it.start, it.end.0)).collect();
    let mut decoder = Decoder { options: options.clone(), merged, ..Decoder::default() };
    let rows = Source::temporary(|folder| {
        let path = folder.join("rows");
        decoder.write_rows(&mut workbook, &name, &path).map(|()| path)
    })?;
    let formulas = read_formulas(&mut workbook, &name)?;
    let mut notes: Vec<Note> = decoder.notes.into_values().map(Note::info).collect();
    if needs_recalculation(source)?
        && let Some(position) = formulas.placeholder()?
    {
        let text = format!("cell {} is 0, but its formula may not have been computed", cell_name(position));
        notes.push(Note::loss(Loss::StaleFormulas, text));
    }
    let (columns, notes) = (decoder.columns.unwrap_or_default(), Note::review(&notes, &options.accepted)?);
    Ok(Sheet { workbook: source.clone(), rows, columns, total_rows: formulas.total_rows, notes })
}

fn damaged(error: impl Into<XlsxError>) -> Error {
    Error::Unreadable(format!("it is damaged, or is no .xlsx workbook ({})", error.into()))
}

/// The parts are decompressed and counted, because an archive may declare any size.
fn check_shared_parts(source: &Source) -> Result<(), Error> {
    let mut archive = ZipArchive::new(BufReader::new(source.open()?)).map_err(damaged)?;
    for index in 0..archive.len() {
        let part = archive.by_index(index).map_err(damaged)?;
        let name = part.name().map_err(damaged)?.to_lowercase();
        if (name.ends_with("sharedstrings.xml") || name.ends_with("styles.xml"))
            && std::io::copy(&mut part.take(SHARED_BYTES_MAX), &mut std::io::sink())? == SHARED_BYTES_MAX
        {
            return Err(Error::Unreadable("its strings or styles exceed 256 MiB; save the sheet as CSV".to_owned()));
        }
    }
    Ok(())
}

/// The sheet that is `wanted`, or else the only visible one that has values.
fn choose_sheet(workbook: &mut Workbook, wanted: Option<&str>) -> Result<String, Error> {
    let mut sheets = workbook.sheets_metadata().to_vec();
    sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    if let Some(wanted) = wanted {
        let names = listed(sheets.iter().map(|sheet| sheet.name.as_str()));
        let found = sheets.into_iter().find(|sheet| sheet.name.to_lowercase() == wanted.to_lowercase());
        let missing = || Error::Unreadable(format!("it has no sheet {}, but {names}", shown(wanted)));
        return found.map(|sheet| sheet.name).ok_or_else(missing);
    }
    let mut filled = Vec::new();
    for sheet in sheets.iter().filter(|sheet| sheet.visible == SheetVisible::Visible) {
        let mut cells = workbook.worksheet_cells_reader(&sheet.name).map_err(damaged)?;
        while let Some(cell) = cells.next_cell().map_err(damaged)? {
            if *cell.get_value() != DataRef::Empty {
                filled.push(sheet.name.as_str());
                break;
            }
        }
    }
    let problem = match filled[..] {
        [only] => return Ok(only.to_owned()),
        [] => "no visible sheet has rows".to_owned(),
        _ => format!("it has the sheets {}; choose one with --sheet", listed(filled.into_iter())),
    };
    Err(Error::Unreadable(problem))
}

/// True if the workbook's writer asks a spreadsheet to compute all formulas when it opens the file.
fn needs_recalculation(source: &Source) -> Result<bool, Error> {
    let mut archive = ZipArchive::new(BufReader::new(source.open()?)).map_err(damaged)?;
    let Ok(part) = archive.by_name("xl/workbook.xml") else { return Ok(false) };
    let mut bytes = Vec::new();
    part.take(SHARED_BYTES_MAX).read_to_end(&mut bytes)?;
    let xml = String::from_utf8_lossy(&bytes);
    Ok(xml.contains(r#"fullCalcOnLoad="1""#) || xml.contains(r#"fullCalcOnLoad="true""#))
}

/// This is a pass of its own, because the library gives a cell either with its style or with its formula.
fn read_formulas(workbook: &mut Workbook, sheet: &str) -> Result<Formulas, Error> {
    let (mut cells, mut formulas) = (workbook.worksheet_cells_reader(sheet).map_err(damaged)?, Formulas::default());
    while let Some(cell) = cells.next_cell_with_formula().map_err(damaged)? {
        formulas.add_heading(cell.pos, &cell.value);
        cell.formula.iter().try_for_each(|formula| formulas.add(cell.pos, formula, &cell.value))?;
    }
    Ok(formulas)
}

#[derive(Default)]
struct Decoder {
    options: Options,
    /// Those that have values.
    columns: Option<Range<usize>>,
    /// The last row of each merged range of several rows, by its first cell.
    merged: BTreeMap<Position, u32>,
    /// The first cell and the last row of the merged ranges that reach the current row, by column index.
    spanning: BTreeMap<usize, (SheetCell, u32)>,
    /// The first unit in the formats of each column.
    units: BTreeMap<u32, String>,
    /// The first note of each kind in each column.
    notes: BTreeMap<(u32, &'static str), String>,
}

impl Decoder {
    fn write_rows(&mut self, workbook: &mut Workbook, sheet: &str, path: &Path) -> Result<(), Error> {
        let mut cells = workbook.worksheet_cells_reader(sheet).map_err(damaged)?;
        let (mut file, mut row, mut written) = (BufWriter::new(File::create(path)?), Vec::<SheetCell>::new(), 0);
        let mut end_row = |row: Vec<SheetCell>| {
            serde_json::to_writer(&mut file, &row).map_err(std::io::Error::other)?;
            file.write_all(b"\n")
        };
        while let Some((cell, style)) = cells.next_cell_with_style_id().map_err(damaged)? {
            let format = cells.styles().get(style).and_then(|style| style.number_format.as_ref());
            let position = cell.get_position();
            let cell = self.cell(cell.get_value(), format.map_or("", |it| it.format_code.as_str()), position);
            if cell.text.is_empty() {
                continue;
            }
            let column = position.1 as usize;
            let is_repeated = position.0 == written && row.last().is_some_and(|last| last.column >= column);
            if !(written..ROWS_MAX).contains(&position.0) || position.1 >= COLUMNS_MAX || is_repeated {
                return Err(Error::Unreadable(format!("cell {} is out of order or range", cell_name(position))));
            }
            while written < position.0 {
                end_row(self.with_merged_cells(std::mem::take(&mut row), written))?;
                written += 1;
            }
            let known = self.columns.take().unwrap_or(column..column + 1);
            self.columns = Some(known.start.min(column)..known.end.max(column + 1));
            row.push(SheetCell { column, ..cell });
        }
        end_row(self.with_merged_cells(row, written))?;
        Ok(file.flush()?)
    }

    /// Repeats the value of a merged range down its first column. An empty row stays empty, so a range adds no rows.
    fn with_merged_cells(&mut self, mut row: Vec<SheetCell>, index: u32) -> Vec<SheetCell> {
        if row.is_empty() {
            return row;
        }
        self.spanning.retain(|_, (_, last_row)| *last_row >= index);
        for cell in &row {
            if let Some(last_row) = self.merged.get(&(index, cell.column as u32)) {
                self.spanning.insert(cell.column, (cell.clone(), *last_row));
            }
        }
        let is_missing = |cell: &&SheetCell| row.binary_search_by_key(&cell.column, |own| own.column).is_err();
        let repeated: Vec<SheetCell> = self.spanning.values().map(|it| &it.0).filter(is_missing).cloned().collect();
        row.extend(repeated.into_iter().filter_map(|cell| self.repeat(cell, index)));
        row
    }

    /// What a merged cell gives to a further row.
    fn repeat(&mut self, mut cell: SheetCell, row: u32) -> Option<SheetCell> {
        const CHOICE: &str = "choose with --merged-numbers repeat or --merged-numbers once";
        let amount = number::split_unit(&cell.text).map_or_else(|| cell.text.clone(), |(_, amount)| amount);
        let is_number = number::readings(&amount) != [None, None] && (cell.is_typed || !number::is_code(&amount));
        match self.options.merged_numbers {
            Some(MergedNumbers::Once) if is_number => return None,
            None if is_number => cell.problem = Some(format!("{} is merged with the cell above ({CHOICE})", cell.text)),
            _ => self.note((row, cell.column as u32), &shown(&cell.text), "as it is merged with the cell above"),
        }
        Some(cell)
    }

    fn cell(&mut self, value: &DataRef<'_>, format: &str, position: Position) -> SheetCell {
        match value {
            DataRef::Empty => SheetCell::default(),
            DataRef::Int(number) => self.number(*number as f64, format, position),
            DataRef::Float(number) => self.number(*number, format, position),
            DataRef::Bool(value) => SheetCell { is_typed: true, ..string(value.to_string()) },
            DataRef::DateTime(it) if number_format::has_digits(format) => self.number(it.as_f64(), format, position),
            DataRef::DateTime(moment) => self.moment(moment, format, position),
            DataRef::SharedString(text) => string((*text).to_owned()),
            DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => string(text.clone()),
            DataRef::Error(error) => string(error.to_string()),
        }
    }

    /// The stored value counts, not the digits that its format shows. Only the zeros before a code are kept.
    fn number(&mut self, number: f64, format: &str, position: Position) -> SheetCell {
        let (is_percentage, percent) = (number_format::is_percentage(format), self.options.percent);
        let number = if is_percentage && percent == Some(Percent::Number) { number * 100.0 } else { number };
        let is_integer = number.fract() == 0.0;
        // The further digits are the noise of binary arithmetic.
        let rounded: f64 = if is_integer { number } else { format!("{number:.14e}").parse().unwrap_or(number) };
        let text = rounded.to_string();
        if is_percentage && percent.is_none() {
            self.note(position, &text, "as it is a percentage (see --percent)");
        }
        let doubt = || format!("{text} may be rounded, as a spreadsheet keeps only 15 digits");
        let is_long = number.abs() >= EXACT_INTEGER_MAX;
        let problem = is_long.then(|| Loss::Rounding.problem(&self.options.accepted, doubt)).flatten();
        let problem = problem.or(self.check_unit(&text, format, position));
        let width = if is_integer && number >= 0.0 { number_format::padded_width(format, number) } else { 0 };
        let is_typed = width <= text.len() && number.is_finite();
        SheetCell { is_typed, problem, ..string(format!("{text:0>width$}")) }
    }

    /// The problem of a number whose unit differs from that of its column. Only the number is loaded.
    fn check_unit(&mut self, text: &str, format: &str, position: Position) -> Option<String> {
        let unit = Some(number_format::unit(format)).filter(|unit| !unit.is_empty())?;
        let first = self.units.entry(position.1).or_insert_with(|| unit.clone());
        let doubt = || format!("{text} would lose its unit {unit}, and the cells above it have {first}");
        (*first != unit).then(|| Loss::MixedUnits.problem(&self.options.accepted, doubt))?
    }

    /// A value that has the format of a date, a time or a duration. Outside the calendar, it is a number.
    fn moment(&mut self, moment: &ExcelDateTime, format: &str, position: Position) -> SheetCell {
        let days = moment.as_f64();
        if moment.is_duration() && days.abs() < DAYS_MAX || (0.0..1.0).contains(&days) {
            return string(date::days_text(days));
        }
        let is_time = number_format::shows_only_time(format);
        let text = match () {
            () if is_time && days.abs() < DURATION_DAYS_MAX => date::days_text(days),
            () if (1.0..DAYS_MAX).contains(&days) => timestamp_text(moment),
            () => return self.number(days, "", position),
        };
        if is_time {
            self.note(position, &text, "although its format shows only a time of day");
        } else if days.fract() > 0.5 && !text.contains(':') {
            self.note(position, &text, "as its time was rounded up to midnight");
        }
        string(text)
    }

    fn note(&mut self, position: Position, text: &str, doubt: &'static str) {
        let note = || format!("cell {} was read as {text}, {doubt}", cell_name(position));
        self.notes.entry((position.1, doubt)).or_insert_with(note);
    }
}

fn string(text: String) -> SheetCell {
    SheetCell { text, ..SheetCell::default() }
}

fn timestamp_text(moment: &ExcelDateTime) -> String {
    let (year, month, day, hour, minute, second, milli) = moment.to_ymd_hms_milli();
    let seconds = (i64::from(hour) * 60 + i64::from(minute)) * 60 + i64::from(second);
    let date = format!("{year:04}-{month:02}-{day:02}");
    match seconds * 1_000 + i64::from(milli) {
        0 => date,
        millis => format!("{date} {}", date::duration_text(millis, 1_000)),
    }
}

#[cfg(test)]
mod tests;
