//! The options of COPY, with PostgreSQL's defaults and checks.

use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CopyFormat, CopyHeader, CopyStatement, Name};
use types::encoding::{Converter, Encoding};

pub struct Options {
    pub format: CopyFormat,
    pub(crate) delimiter: u8,
    /// What stands for NULL.
    pub(crate) null: Vec<u8>,
    pub(crate) header: CopyHeader,
    pub(crate) quote: u8,
    pub(crate) escape: u8,
    pub(crate) force_quote: Columns,
    pub(crate) force_not_null: Columns,
    pub(crate) force_null: Columns,
    /// To and from the encoding of the data.
    pub(crate) converter: Converter,
}

/// Which columns an option is for.
pub(crate) enum Columns {
    None,
    All,
    These(Vec<String>),
}

impl Columns {
    fn of(names: &Option<Vec<Name>>) -> Columns {
        match names {
            None => Columns::None,
            Some(names) if names.is_empty() => Columns::All,
            Some(names) => Columns::These(names.iter().map(|name| name.text.clone()).collect()),
        }
    }

    fn is_given(&self) -> bool {
        !matches!(self, Columns::None)
    }

    /// One flag for each of the columns that are copied.
    pub(crate) fn flags(&self, option: &str, columns: &[String]) -> SqlResult<Vec<bool>> {
        if let Columns::These(names) = self
            && let Some(name) = names.iter().find(|name| !columns.contains(name))
        {
            return Err(SqlError::new(
                sqlstate::INVALID_COLUMN_REFERENCE,
                format!("{option} column \"{name}\" not referenced by COPY"),
            ));
        }
        let is_in = |column: &String| match self {
            Columns::None => false,
            Columns::All => true,
            Columns::These(names) => names.contains(column),
        };
        Ok(columns.iter().map(is_in).collect())
    }
}

impl Options {
    pub fn check(copy: &CopyStatement, client_encoding: Encoding) -> SqlResult<Options> {
        let given = &copy.options;
        let is_csv = given.format == CopyFormat::Csv;
        let only_csv = |what: &str| {
            SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("COPY {what} available only in CSV mode"))
        };
        if given.format == CopyFormat::Binary {
            let refused = [
                ("DELIMITER", given.delimiter.is_some()),
                ("NULL", given.null.is_some()),
                ("DEFAULT", given.default.is_some()),
            ];
            if let Some((what, _)) = refused.iter().find(|(_, given)| *given) {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("cannot specify {what} in BINARY mode")));
            }
            if given.header != CopyHeader::No {
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot specify HEADER in BINARY mode"));
            }
        }
        let delimiter = single_byte(&given.delimiter, if is_csv { b',' } else { b'\t' }, "delimiter")?;
        let null = given.null.clone().unwrap_or_else(|| if is_csv { String::new() } else { "\\N".to_owned() });
        if delimiter == b'\n' || delimiter == b'\r' {
            return Err(SqlError::invalid_parameter("COPY delimiter cannot be newline or carriage return"));
        }
        if null.contains(['\n', '\r']) {
            return Err(SqlError::invalid_parameter("COPY null representation cannot use newline or carriage return"));
        }
        // These characters could be mistaken for part of an escape sequence, or of the end-of-copy marker.
        if !is_csv && b"\\.abcdefghijklmnopqrstuvwxyz0123456789".contains(&delimiter) {
            return Err(SqlError::invalid_parameter(format!("COPY delimiter cannot be \"{}\"", char::from(delimiter))));
        }
        if !is_csv && given.quote.is_some() {
            return Err(only_csv("quote"));
        }
        if !is_csv && given.escape.is_some() {
            return Err(only_csv("escape"));
        }
        let quote = single_byte(&given.quote, b'"', "quote")?;
        let escape = single_byte(&given.escape, quote, "escape")?;
        if is_csv && delimiter == quote {
            return Err(SqlError::invalid_parameter("COPY delimiter and quote must be different"));
        }
        let (force_quote, force_not_null, force_null) =
            (Columns::of(&given.force_quote), Columns::of(&given.force_not_null), Columns::of(&given.force_null));
        for (what, columns, in_from) in [
            ("force quote", &force_quote, false),
            ("force not null", &force_not_null, true),
            ("force null", &force_null, true),
        ] {
            if columns.is_given() && !is_csv {
                return Err(only_csv(what));
            }
            if columns.is_given() && copy.from != in_from {
                let direction = if in_from { "COPY FROM" } else { "COPY TO" };
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("COPY {what} only available using {direction}"),
                ));
            }
        }
        let null = null.into_bytes();
        if null.contains(&delimiter) {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "COPY delimiter must not appear in the NULL specification",
            ));
        }
        if is_csv && null.contains(&quote) {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "CSV quote character must not appear in the NULL specification",
            ));
        }
        if given.header == CopyHeader::Match && !copy.from {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot use \"match\" with HEADER in COPY TO"));
        }
        if given.freeze && !copy.from {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY freeze only available using COPY FROM"));
        }
        let encoding = given.encoding.as_deref().map_or(Some(client_encoding), Encoding::named);
        let encoding = encoding.ok_or_else(|| {
            SqlError::invalid_parameter("argument to option \"encoding\" must be a valid encoding name")
        })?;
        let converter = encoding.converter()?;
        check_default(copy, &null, delimiter, is_csv.then_some(quote))?;
        check_error_handling(copy)?;
        let (format, header) = (given.format, given.header);
        Ok(Options {
            format,
            delimiter,
            null,
            header,
            quote,
            escape,
            force_quote,
            force_not_null,
            force_null,
            converter,
        })
    }
}

fn check_default(copy: &CopyStatement, null: &[u8], delimiter: u8, quote: Option<u8>) -> SqlResult<()> {
    let Some(marker) = &copy.options.default else { return Ok(()) };
    if marker.contains(['\n', '\r']) {
        return Err(SqlError::invalid_parameter("COPY default representation cannot use newline or carriage return"));
    }
    let marker = marker.as_bytes();
    let problems = [
        (!copy.from, "COPY DEFAULT cannot be used with COPY TO"),
        (marker.contains(&delimiter), "COPY delimiter character must not appear in the DEFAULT specification"),
        (
            quote.is_some_and(|quote| marker.contains(&quote)),
            "CSV quote character must not appear in the DEFAULT specification",
        ),
        (marker == null, "NULL specification and DEFAULT specification cannot be the same"),
    ];
    problems
        .into_iter()
        .find(|(applies, _)| *applies)
        .map_or(Ok(()), |(_, message)| Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)))
}

fn check_error_handling(copy: &CopyStatement) -> SqlResult<()> {
    match copy.options.skips_errors {
        Some(_) if !copy.from => Err(SqlError::invalid_parameter("COPY ON_ERROR cannot be used with COPY TO")),
        Some(true) if copy.options.format == CopyFormat::Binary => {
            Err(SqlError::new(sqlstate::SYNTAX_ERROR, "only ON_ERROR STOP is allowed in BINARY mode"))
        }
        None | Some(false) if copy.options.reject_limit.is_some() => {
            Err(SqlError::invalid_parameter("COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE"))
        }
        _ => Ok(()),
    }
}

fn single_byte(given: &Option<String>, default: u8, what: &str) -> SqlResult<u8> {
    match given.as_deref().map(str::as_bytes) {
        None => Ok(default),
        Some([byte]) => Ok(*byte),
        Some(_) => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("COPY {what} must be a single one-byte character"),
        )),
    }
}
