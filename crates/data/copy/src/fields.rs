//! The fields of one row of COPY data, which the three formats split their input into.

use sqlstate::SqlError;

/// The columns of one row as bytes, in one buffer that is used again.
#[derive(Default)]
pub(crate) struct Fields {
    pub(crate) bytes: Vec<u8>,
    /// The offsets of each field in `bytes`; `None` for NULL.
    pub(crate) bounds: Vec<Option<(usize, usize)>>,
    start: usize,
    /// The text that stands for a column's default, and the positions of the fields that are this text.
    pub(crate) default_marker: Option<Vec<u8>>,
    pub(crate) defaulted: Vec<usize>,
}

impl Fields {
    pub fn with_default_marker(default_marker: Option<Vec<u8>>) -> Fields {
        Fields { default_marker, ..Fields::default() }
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        self.bounds.clear();
        self.defaulted.clear();
        self.start = 0;
    }

    pub fn push(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    pub fn extend(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Takes note if `raw`, the current field with its quotes and escapes, is the marker for a default.
    #[inline]
    pub fn note_default(&mut self, raw: &[u8]) -> bool {
        let is_default = self.default_marker.as_deref() == Some(raw);
        if is_default {
            self.defaulted.push(self.bounds.len());
        }
        is_default
    }

    /// Ends the current field.
    pub fn end(&mut self, is_null: bool) {
        self.bounds.push((!is_null).then_some((self.start, self.bytes.len())));
        self.start = self.bytes.len();
    }

    /// The bytes of the current field.
    pub fn current(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    pub fn len(&self) -> usize {
        self.bounds.len()
    }

    pub fn get(&self, at: usize) -> Option<&[u8]> {
        self.bounds[at].map(|(start, end)| &self.bytes[start..end])
    }
}

/// The error 22P04, for data that is not in the requested format.
pub(crate) fn bad_format(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::BAD_COPY_FILE_FORMAT, message)
}
