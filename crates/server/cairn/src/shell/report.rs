//! The errors, warnings and notices of the server.

use std::io;

use postgres_protocol::message::backend::ErrorFields;
use tokio_postgres::fallible_iterator::FallibleIterator;

#[derive(Default)]
pub struct Report {
    severity: String,
    is_error: bool,
    pub code: String,
    pub message: String,
    detail: Option<String>,
    hint: Option<String>,
    context: Option<String>,
    /// Which character of the statement, from 1.
    position: Option<usize>,
}

impl Report {
    pub fn read(mut fields: ErrorFields<'_>) -> io::Result<Report> {
        let mut report = Report::default();
        while let Some(field) = fields.next()? {
            let text = String::from_utf8_lossy(field.value_bytes()).into_owned();
            match field.type_() {
                b'S' => report.severity = text,
                // The severity again, but never translated.
                b'V' => report.is_error = matches!(text.as_str(), "ERROR" | "FATAL" | "PANIC"),
                b'C' => report.code = text,
                b'M' => report.message = text,
                b'D' => report.detail = Some(text),
                b'H' => report.hint = Some(text),
                b'W' => report.context = Some(text),
                b'P' => report.position = text.parse().ok(),
                _ => {}
            }
        }
        Ok(report)
    }

    /// As psql does, on standard error.
    pub fn print(&self, statement: &str) {
        let code = if self.is_error { format!(" (SQLSTATE {})", self.code) } else { String::new() };
        eprintln!("{}:  {}{code}", self.severity, self.message);
        if let Some(position) = self.position {
            let (line, column) = locate(statement, position);
            eprintln!("LINE:  {line}\n       {}^", " ".repeat(column));
        }
        for (title, text) in [("DETAIL", &self.detail), ("HINT", &self.hint), ("CONTEXT", &self.context)] {
            if let Some(text) = text {
                eprintln!("{title}:  {text}");
            }
        }
    }
}

/// The line that holds the character `position` (from 1), and the column in it.
fn locate(sql: &str, position: usize) -> (&str, usize) {
    let mut before = position.saturating_sub(1);
    for line in sql.lines() {
        let characters = line.chars().count();
        if before <= characters {
            return (line, before);
        }
        before -= characters + 1;
    }
    (sql, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_found_in_their_line() {
        assert_eq!(locate("select\n  x", 10), ("  x", 2));
        assert_eq!(locate("selec 1", 1), ("selec 1", 0));
    }
}
