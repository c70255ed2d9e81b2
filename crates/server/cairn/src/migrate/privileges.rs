//! Adapts the GRANT and REVOKE statements of a dump. They have quoted names, but no string literals.

/// The privilege that PostgreSQL 17 has added. In Cairn, only a table's owner can do what it allows.
const MAINTAIN: &str = "MAINTAIN";

/// The statements without that privilege, and whether any had it.
pub fn without_maintain(sql: &str) -> (Vec<String>, bool) {
    let (mut statements, mut has_maintain) = (Vec::new(), false);
    for statement in split(sql, ';').map(str::trim).filter(|statement| !statement.is_empty()) {
        // The privileges are one word, as in `SELECT,MAINTAIN`. A name in capitals is always quoted.
        let adapt = |word| {
            let (dropped, kept): (Vec<&str>, Vec<&str>) = split(word, ',').partition(|part| *part == MAINTAIN);
            has_maintain |= !dropped.is_empty();
            (!kept.is_empty()).then(|| kept.join(","))
        };
        statements.extend(split(statement, ' ').map(adapt).collect::<Option<Vec<String>>>().map(|it| it.join(" ")));
    }
    (statements, has_maintain)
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
    fn only_the_privilege_is_removed() {
        let sql = "GRANT SELECT,MAINTAIN,UPDATE ON TABLE t TO a;\nGRANT MAINTAIN ON TABLE t TO b;\n\
                   ALTER DEFAULT PRIVILEGES GRANT SELECT,MAINTAIN ON TABLES  TO a;";
        let kept = ["GRANT SELECT,UPDATE ON TABLE t TO a", "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES  TO a"];
        assert_eq!(without_maintain(sql), (kept.map(str::to_owned).to_vec(), true));
        let names = r#"GRANT SELECT("a,MAINTAIN,b") ON TABLE maintain TO "x""; MAINTAIN y""#;
        assert_eq!(without_maintain(names), (vec![names.to_owned()], false));
    }
}
