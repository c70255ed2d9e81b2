//! Separates the GRANT and REVOKE statements of a dump. They have quoted names, but no string literals.

pub fn statements(sql: &str) -> impl Iterator<Item = &str> {
    split(sql, ';').map(str::trim).filter(|statement| !statement.is_empty())
}

/// Splits at each separator outside double quotes.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    text.split(move |c: char| {
        is_quoted ^= c == '"';
        c == separator && !is_quoted
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_contain_a_semicolon() {
        let sql = r#"GRANT SELECT ON t TO "x""; y"; REVOKE MAINTAIN ON t FROM z;"#;
        assert_eq!(
            Vec::from_iter(statements(sql)),
            [r#"GRANT SELECT ON t TO "x""; y""#, "REVOKE MAINTAIN ON t FROM z"]
        );
    }
}
