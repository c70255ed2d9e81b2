//! `cairn import` and `cairn export`: tables from and to files on this machine.

mod bad_rows;
#[cfg(feature = "dumps")]
mod dump;
mod export;
mod generated;
mod import;
mod load;
#[cfg(feature = "parquet")]
mod parquet;
mod partial_file;
mod sequences;
mod table;

use std::path::Path;

use postgres_protocol::escape::escape_identifier;

pub use self::export::{Arguments as ExportArguments, run as export};
pub use self::import::{Arguments as ImportArguments, run as import};
use crate::verb::Failure;

/// The parts of a qualified name on the command line. They keep their case; double quotes protect a dot.
pub fn name_parts(name: &str) -> Vec<String> {
    let (mut parts, mut part, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut letters = name.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if is_quoted && letters.next_if_eq(&'"').is_some() => part.push('"'),
            '"' => is_quoted = !is_quoted,
            '.' if !is_quoted => parts.push(std::mem::take(&mut part)),
            _ => part.push(letter),
        }
    }
    parts.push(part);
    parts
}

/// A name on the command line, as SQL.
pub fn quoted_name(name: &str) -> String {
    name_parts(name).iter().map(|part| escape_identifier(part)).collect::<Vec<_>>().join(".")
}

/// As in "1 row" and "2 rows".
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn unreadable(file: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::new(format!("cannot import {}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn quotes_protect_dots() {
        assert_eq!(super::name_parts(r#"Shop."a.""b""""#), ["Shop", r#"a."b""#]);
    }
}
