//! Quoting and parsing of names and literals.

use sqlstate::{SqlError, SqlResult};

pub use types::quote_identifier as quote_ident;

/// A string literal. It uses the `E` syntax if the text contains a backslash.
pub fn quote_literal(text: &str) -> String {
    let doubled = text.replace('\'', "''");
    if text.contains('\\') { format!(" E'{}'", doubled.replace('\\', "\\\\")) } else { format!("'{doubled}'") }
}

/// The parts of a possibly qualified name (`a."B".c`), as the `reg*` types read it. Fails with 42602 if it is malformed.
pub fn split_name(text: &str) -> SqlResult<Vec<String>> {
    split_identifiers(text, '.')
}

/// A list of identifiers, each of which may be quoted.
pub fn split_identifiers(text: &str, separator: char) -> SqlResult<Vec<String>> {
    let invalid = || SqlError::new(sqlstate::INVALID_NAME, "invalid name syntax");
    let mut parts = Vec::new();
    let mut rest = text.trim();
    loop {
        interrupt::checkpoint();
        let part;
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut name = String::new();
            let mut chars = quoted.char_indices().peekable();
            let end = loop {
                match chars.next().ok_or_else(invalid)? {
                    (_, '"') if chars.peek().is_some_and(|(_, next)| *next == '"') => {
                        chars.next();
                        name.push('"');
                    }
                    (at, '"') => break at + 1,
                    (_, other) => name.push(other),
                }
            };
            rest = quoted[end..].trim_start();
            part = name;
        } else {
            let end = rest.find(|c: char| c == separator || c.is_whitespace()).unwrap_or(rest.len());
            part = rest[..end].to_ascii_lowercase();
            rest = rest[end..].trim_start();
        }
        if part.is_empty() {
            return Err(invalid());
        }
        parts.push(part);
        match rest.strip_prefix(separator) {
            Some(more) => rest = more.trim_start(),
            None if rest.is_empty() => return Ok(parts),
            None => return Err(invalid()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_where_needed() {
        for (name, quoted) in [
            ("t", "t"),
            ("_a1", "_a1"),
            ("T", "\"T\""),
            ("1a", "\"1a\""),
            ("a b", "\"a b\""),
            ("a\"b", "\"a\"\"b\""),
            ("select", "\"select\""),
            ("between", "\"between\""),
            ("name", "name"),
            ("", "\"\""),
        ] {
            assert_eq!(quote_ident(name), quoted);
        }
        assert_eq!(quote_literal("it's"), "'it''s'");
        assert_eq!(quote_literal("a\\b"), " E'a\\\\b'");
    }

    #[test]
    fn splits_qualified_names() {
        let parts = |text| split_name(text).map(|parts| parts.join("|")).map_err(|error| error.state().to_owned());
        assert_eq!(parts("T"), Ok("t".into()));
        assert_eq!(parts(" a . \"B.\"\"c\" "), Ok("a|B.\"c".into()));
        for wrong in ["", ".", "a.", "\"a", "a b", "\"\""] {
            assert_eq!(parts(wrong), Err("42602".into()), "{wrong}");
        }
    }
}
