//! The file of `--skip-bad-rows`.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use import::{BadRow, DelimitedWriter};

use crate::verb::Failure;

pub struct BadRows {
    path: PathBuf,
    file: BufWriter<File>,
    count: u64,
    is_kept: bool,
}

impl BadRows {
    pub fn create(path: &Path) -> Result<BadRows, Failure> {
        let mut file = BufWriter::new(File::create_new(path).map_err(|error| unwritable(path, &error))?);
        file.write_all(b"line,column,problem,row\n").map_err(|error| unwritable(path, &error))?;
        Ok(BadRows { path: path.to_owned(), file, count: 0, is_kept: false })
    }

    pub fn add(&mut self, row: &BadRow) -> Result<(), Failure> {
        self.count += 1;
        let line = row.line.to_string();
        let fields = [Some(line.as_str()), row.column.as_deref(), Some(&row.problem), Some(&row.raw)];
        self.file
            .write_all(DelimitedWriter::CSV.row(&[], &fields).as_bytes())
            .map_err(|error| unwritable(&self.path, &error))
    }

    pub fn flush(&mut self) -> Result<(), Failure> {
        self.file.flush().map_err(|error| unwritable(&self.path, &error))
    }

    /// Leaves the file in place, and returns a note for the user if any row was skipped.
    pub fn keep(mut self) -> Option<String> {
        self.is_kept = true;
        (self.count > 0).then(|| format!("bad rows skipped: {}; see {}", self.count, self.path.display()))
    }
}

/// The list of a failed import would only make the next attempt fail, because the file must be new.
impl Drop for BadRows {
    fn drop(&mut self) {
        if !self.is_kept {
            let _best_effort = std::fs::remove_file(&self.path);
        }
    }
}

fn unwritable(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("cannot write {}: {error}", path.display()))
}
