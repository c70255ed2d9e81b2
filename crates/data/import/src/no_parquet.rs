//! The stand-in for the Parquet reader while the feature `parquet` is off. It cannot be opened.

use crate::{Error, Kind, Note, Record, Shape, Source};

pub(crate) enum ParquetRecords {}

impl ParquetRecords {
    pub fn open(_: &Source, _: &[Option<Shape>]) -> Result<ParquetRecords, Error> {
        Err(Error::MissingFeature("parquet"))
    }

    pub fn names(&self) -> Vec<String> {
        match *self {}
    }

    pub fn notes(&self) -> Vec<Note> {
        match *self {}
    }

    pub fn types(&self, _: bool) -> Result<Vec<(Kind, String)>, Error> {
        match *self {}
    }

    pub fn next_record(&mut self) -> Result<Option<Record>, Error> {
        match *self {}
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_parquet_file_is_refused_with_the_name_of_the_feature() {
        assert!(crate::tests::read(b"PAR1\x15\0").contains("lacks the feature \"parquet\""));
    }
}
