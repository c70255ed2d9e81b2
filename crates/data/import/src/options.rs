//! The flags of `cairn import` that decide how a file is read.

use encoding_rs::Encoding;

use crate::{DateOrder, DecimalMark, Error, Loss, Percent};

/// The separator of a file with one column. No value can hold this character.
pub const NO_SEPARATOR: char = '\0';

/// What the user has decided. The rest is found from the file.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// A label of the WHATWG Encoding Standard.
    pub encoding: Option<String>,
    pub separator: Option<char>,
    pub header: Header,
    pub decimal_mark: Option<DecimalMark>,
    pub date_order: Option<DateOrder>,
    pub percent: Option<Percent>,
    /// The sheet of a workbook.
    pub sheet: Option<String>,
    /// Values that mean NULL, besides the empty one.
    pub nulls: Vec<String>,
    /// Columns whose values are loaded as they are written.
    pub text_columns: Vec<String>,
    pub skipped_columns: Vec<String>,
    pub quoting: Option<Quoting>,
    pub totals: Option<Treatment>,
    pub repeated_headers: Option<Treatment>,
    pub units: Option<Treatment>,
    pub merged_numbers: Option<MergedNumbers>,
    pub accepted: Vec<Loss>,
    pub keeps_empty_rows: bool,
    /// A new column then gets the type of most of its values, and the others are bad rows.
    pub skips_bad_rows: bool,
}

/// Where the column names are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Header {
    #[default]
    Find,
    OnLine(u64),
    Absent,
}

/// How a delimited file protects the separators and line breaks within its values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Quoting {
    /// With double quotes, as in RFC 4180.
    #[default]
    Csv,
    /// As in the text format of COPY and in MySQL's `INTO OUTFILE`.
    Backslash,
    None,
}

/// What becomes of the rows that look like totals, units or the header. Without a decision they are bad rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    Load,
    Skip,
}

/// Which rows get a number whose cell spans several. A key belongs to each of them, but an amount would be multiplied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergedNumbers {
    Repeat,
    Once,
}

impl Options {
    pub(crate) fn encoding(&self) -> Result<Option<&'static Encoding>, Error> {
        let find = |label: &String| {
            let unknown = || Error::Unreadable(format!("encoding \"{label}\" is unknown"));
            Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(unknown)
        };
        self.encoding.as_ref().map(find).transpose()
    }
}
