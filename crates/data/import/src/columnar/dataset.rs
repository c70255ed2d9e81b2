//! Reads one Parquet file, or all those of a folder, as one table. One file is open at a time.
//!
//! The columns of the files are matched by name. A folder named `KEY=VALUE`, as Hive and Spark write them, adds a column to the
//! files below it that lack one of that name.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;

use super::reader::ParquetFile;
use crate::error::shown;
use crate::{Cell, Error, Kind, Loss, Note, Origin, Record, Shape, Source, date, folder};

/// The value of a partition of NULLs.
const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";

/// The same for DuckDB up to 1.4. For other writers it is a string, unless the other values are numbers or dates.
const AMBIGUOUS_NULL: &str = "NULL";

pub(crate) struct ParquetRecords {
    source: Source,
    fields: Vec<Field>,
    /// The first difference between the types of the files.
    conflict: Option<String>,
    /// The first file that both lacks a column of the earlier ones and has a new one. It is probably another table.
    stranger: Option<PathBuf>,
    /// The names of the folders of each file that are not of the form `KEY=VALUE`.
    bare_folders: BTreeSet<PathBuf>,
    targets: Vec<Option<Shape>>,
    unread: std::vec::IntoIter<PathBuf>,
    current: Option<Part>,
    /// The rows are numbered through all files.
    number: u64,
    row_count: u64,
}

struct Field {
    name: String,
    /// Its kind and SQL type in the files that store it.
    stored: Option<(Kind, String)>,
    /// The kind of its values in the names of folders.
    in_folders: Option<Kind>,
}

/// An open file.
struct Part {
    path: PathBuf,
    file: ParquetFile,
    /// The position of each of its fields among those of all files.
    positions: Vec<usize>,
    /// The cells that all its rows share: the values of its partition, and the columns that it lacks.
    shared: Vec<Cell>,
}

impl ParquetRecords {
    /// `targets` has the shapes of the columns that take the fields, as far as they are known.
    pub fn open(source: &Source, targets: &[Option<Shape>]) -> Result<ParquetRecords, Error> {
        let files = folder::files(source.path())?;
        if files.is_empty() {
            return Err(Error::Unreadable("the folder has no Parquet files".to_owned()));
        }
        let mut records = ParquetRecords {
            source: source.clone(),
            fields: Vec::new(),
            conflict: None,
            stranger: None,
            bare_folders: BTreeSet::new(),
            targets: targets.to_vec(),
            unread: files.clone().into_iter(),
            current: None,
            number: 0,
            row_count: 0,
        };
        for path in files {
            let earlier = records.fields.iter().filter(|field| field.stored.is_some()).map(|field| field.name.clone());
            let earlier: BTreeSet<String> = earlier.collect();
            let Part { path, file, .. } = records.open_part(path)?;
            records.row_count = records.row_count.saturating_add(file.row_count());
            let (own, relative) =
                (BTreeSet::from_iter(file.names()), path.strip_prefix(source.path()).unwrap_or(&path));
            if !own.is_subset(&earlier) && !own.is_superset(&earlier) {
                records.stranger.get_or_insert_with(|| relative.to_owned());
            }
            let folders = relative.parent().into_iter().flatten();
            records.bare_folders.insert(folders.filter(|name| !name.to_string_lossy().contains('=')).collect());
        }
        Ok(records)
    }

    /// What is lost when the files become one table. A folder that holds all files is only the name of that table.
    pub fn notes(&self) -> Vec<Note> {
        let mixed = self.stranger.iter().map(|file| {
            let text = format!("{} has other columns than the files before it, and joins their table", file.display());
            Note::loss(Loss::MixedFiles, text)
        });
        let unnamed = self.bare_folders.last().filter(|_| self.bare_folders.len() > 1).map(|folder| {
            let text = format!("no column gets the names of folders such as {}, unlike KEY=VALUE", folder.display());
            Note::loss(Loss::FolderNames, text)
        });
        mixed.chain(unnamed).collect()
    }

    pub fn names(&self) -> Vec<String> {
        self.fields.iter().map(|field| field.name.clone()).collect()
    }

    /// The kind and the SQL type of each column. For a new table, the files must agree on them.
    pub fn types(&self, is_new: bool) -> Result<Vec<(Kind, String)>, Error> {
        if let Some(conflict) = self.conflict.as_ref().filter(|_| is_new) {
            return Err(Error::Unreadable(format!("{conflict}; create the table first")));
        }
        let of_folders = |field: &Field| {
            let kind = field.in_folders.unwrap_or(Kind::Text);
            (kind, kind.sql_type().to_owned())
        };
        Ok(self.fields.iter().map(|field| field.stored.clone().unwrap_or_else(|| of_folders(field))).collect())
    }

    pub fn next_record(&mut self) -> Result<Option<Record>, Error> {
        loop {
            if let Some(Part { path, file, positions, shared }) = &mut self.current
                && let Some(record) = file.next_record().map_err(|error| in_file(&self.source, path, error))?
            {
                let mut cells = shared.clone();
                positions.iter().zip(record.cells).for_each(|(position, cell)| cells[*position] = cell);
                self.number += 1;
                self.source.set_progress(self.number, self.row_count);
                let raw = cells.iter().map(|cell| cell.text.as_str()).collect::<Vec<_>>().join(",");
                return Ok(Some(Record { line: self.number, raw, cells, problem: record.problem }));
            }
            let Some(path) = self.unread.next() else { return Ok(None) };
            self.current = Some(self.open_part(path)?);
        }
    }

    /// Also adds the file's columns to those that are known.
    fn open_part(&mut self, path: PathBuf) -> Result<Part, Error> {
        // Opening a named pipe would block.
        let opened =
            if path.is_file() { ParquetFile::open(&path) } else { Err(Error::Unreadable("it is no file".into())) };
        let mut file = opened.map_err(|error| in_file(&self.source, &path, error))?;
        let (names, mut positions) = (file.names(), Vec::new());
        let relative = path.strip_prefix(self.source.path()).unwrap_or(&path);
        for (index, (name, ty)) in names.iter().zip(file.types()).enumerate() {
            let position = self.position(name, &positions);
            let known = self.fields[position].stored.get_or_insert_with(|| ty.clone());
            if *known != ty && self.conflict.is_none() {
                let (name, file) = (shown(name), relative.display());
                self.conflict = Some(format!("column {name} is {} in {file}, but {} in earlier files", ty.1, known.1));
            }
            self.targets.get(position).into_iter().flatten().for_each(|target| file.adapt(index, target));
            positions.push(position);
        }
        let absent = Cell::new(String::new(), Origin::Absent);
        let mut shared = vec![absent.clone(); self.fields.len()];
        for (name, value) in partition(relative)?.into_iter().filter(|(name, _)| !names.contains(name)) {
            let position = self.position(&name, &[]);
            shared.resize(self.fields.len(), absent.clone());
            if value == NULL_PARTITION || value == AMBIGUOUS_NULL {
                let has_strings = self.fields[position].in_folders.is_none_or(|kind| kind == Kind::Text);
                let is_string = value == AMBIGUOUS_NULL && has_strings && !file.is_from_duckdb();
                shared[position] = if is_string { Cell::new(value, Origin::Quoted) } else { Cell::default() };
                continue;
            }
            let (kind, field) = (kind_of(&value), &mut self.fields[position]);
            field.in_folders = Some(if field.in_folders.is_none_or(|known| known == kind) { kind } else { Kind::Text });
            shared[position] = Cell::new(value, Origin::Quoted);
        }
        Ok(Part { path, file, positions, shared })
    }

    /// The first field of this name that is not `taken`, or else a new one. A file may repeat a name.
    fn position(&mut self, name: &str, taken: &[usize]) -> usize {
        let found = (0..self.fields.len()).find(|at| self.fields[*at].name == name && !taken.contains(at));
        found.unwrap_or_else(|| {
            self.fields.push(Field { name: name.to_owned(), stored: None, in_folders: None });
            self.fields.len() - 1
        })
    }
}

/// The keys and values in the names of a file's folders.
fn partition(file: &Path) -> Result<Vec<(String, String)>, Error> {
    let invalid = || Error::Unreadable(format!("a folder of {} has a name that is not UTF-8", file.display()));
    let decode = |text: &str| percent_decode_str(text).decode_utf8().map(|it| it.into_owned()).map_err(|_| invalid());
    let mut pairs = Vec::new();
    for folder in file.parent().into_iter().flatten() {
        if let Some((key, value)) = folder.to_str().ok_or_else(invalid)?.split_once('=') {
            pairs.push((decode(key)?, decode(value)?));
        }
    }
    Ok(pairs)
}

/// A value is text unless a number or a date would keep its spelling.
fn kind_of(value: &str) -> Kind {
    let is_iso = |date: date::Date| date.readings[0].as_deref() == Some(value) && !value.contains(' ');
    match () {
        () if value.parse::<i64>().is_ok_and(|number| number.to_string() == value) => Kind::Integer,
        () if date::parse(value).is_some_and(is_iso) => Kind::Date,
        () => Kind::Text,
    }
}

/// Names the file, unless it is the source itself.
fn in_file(source: &Source, path: &Path, error: Error) -> Error {
    match path.strip_prefix(source.path()) {
        Ok(relative) if path != source.path() => Error::Unreadable(format!("{}: {error}", relative.display())),
        _ => error,
    }
}
