//! Adapts the GRANT and REVOKE statements of a dump. They have quoted names, but no string literals.

/// The privilege that PostgreSQL 17 has added. `pg_dump` leaves it out of a dump of Cairn, whose version is 15.
const MAINTAIN: &str = "MAINTAIN";

pub fn statements(sql: &str) -> impl Iterator<Item = &str> {
    split(sql, ';').map(str::trim).filter(|statement| !statement.is_empty())
}

/// The statements without that privilege, for a comparison of dumps.
pub fn without_maintain(sql: &str) -> Vec<String> {
    let mut adapted = Vec::new();
    for statement in statements(sql) {
        // The privileges are one word, as in `SELECT,MAINTAIN`. A name in capitals is always quoted.
        let adapt = |word| {
            let kept: Vec<&str> = split(word, ',').filter(|part| *part != MAINTAIN).collect();
            (!kept.is_empty()).then(|| kept.join(","))
        };
        adapted.extend(split(statement, ' ').map(adapt).collect::<Option<Vec<String>>>().map(|it| it.join(" ")));
    }
    adapted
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
        assert_eq!(without_maintain(sql), kept);
        let names = r#"GRANT SELECT("a,MAINTAIN,b") ON TABLE maintain TO "x""; MAINTAIN y""#;
        assert_eq!(without_maintain(names), [names]);
    }
}
