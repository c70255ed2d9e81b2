//! Tables on a terminal, in psql's aligned format.

use unicode_width::UnicodeWidthStr;

/// Rows under a header, followed by their count.
pub fn render(header: &[String], rows: &[Vec<Option<String>>]) -> String {
    format!("{}{}", align(header, rows), footer(rows.len()))
}

pub fn footer(rows: usize) -> String {
    format!("({rows} row{})\n", if rows == 1 { "" } else { "s" })
}

/// Columns of numbers are aligned to the right. `+` marks a value that continues on the next line.
pub fn align(header: &[String], rows: &[Vec<Option<String>>]) -> String {
    let values = |column: usize| rows.iter().filter_map(move |row| row[column].as_deref());
    let columns = 0..header.len();
    let widths: Vec<usize> =
        columns.clone().map(|at| values(at).map(text_width).fold(text_width(&header[at]), usize::max)).collect();
    let is_numeric: Vec<bool> = columns.clone().map(|at| values(at).all(looks_like_a_number)).collect();
    let mut out = String::new();
    let titles: Vec<String> =
        header.iter().zip(&widths).map(|(name, width)| format!(" {} ", centred(name, *width))).collect();
    push_line(&mut out, &titles.join("|"));
    let rules: Vec<String> = widths.iter().map(|width| "-".repeat(width + 2)).collect();
    push_line(&mut out, &rules.join("+"));
    for row in rows {
        let cells: Vec<Vec<&str>> =
            row.iter().map(|cell| cell.as_deref().unwrap_or("").split('\n').collect()).collect();
        for line in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
            let cell = |at: usize| {
                let text = padded(cells[at].get(line).unwrap_or(&""), widths[at], is_numeric[at]);
                format!(" {text}{}", if line + 1 < cells[at].len() { '+' } else { ' ' })
            };
            push_line(&mut out, &columns.clone().map(cell).collect::<Vec<_>>().join("|"));
        }
    }
    out
}

/// One block for each row and one line for each column, like psql's `\x`.
pub fn expand(header: &[String], rows: &[Vec<Option<String>>]) -> String {
    let width = header.iter().map(|name| text_width(name)).max().unwrap_or(0);
    let mut out = String::from(if rows.is_empty() { "(0 rows)\n" } else { "" });
    for (index, row) in rows.iter().enumerate() {
        push_line(&mut out, &format!("-[ RECORD {} ]-", index + 1));
        for (name, value) in header.iter().zip(row) {
            for (line, text) in value.as_deref().unwrap_or("").split('\n').enumerate() {
                push_line(&mut out, &format!("{} | {text}", padded(if line == 0 { name } else { "" }, width, false)));
            }
        }
    }
    out
}

fn push_line(out: &mut String, line: &str) {
    out.push_str(line.trim_end());
    out.push('\n');
}

fn text_width(text: &str) -> usize {
    text.lines().map(UnicodeWidthStr::width).max().unwrap_or(0)
}

fn padded(text: &str, width: usize, right: bool) -> String {
    let padding = " ".repeat(width.saturating_sub(text_width(text)));
    if right { format!("{padding}{text}") } else { format!("{text}{padding}") }
}

fn centred(text: &str, width: usize) -> String {
    let padding = width.saturating_sub(text_width(text));
    format!("{}{text}{}", " ".repeat(padding / 2), " ".repeat(padding - padding / 2))
}

fn looks_like_a_number(text: &str) -> bool {
    text.parse::<f64>().is_ok() && !text.starts_with(char::is_alphabetic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_aligned_right_and_text_left() {
        let header = ["id".to_owned(), "name".to_owned()];
        let rows = [vec![Some("1".into()), Some("ann".into())], vec![Some("20".into()), None]];
        let expected = " id | name\n----+------\n  1 | ann\n 20 |\n(2 rows)\n";
        assert_eq!(render(&header, &rows), expected);
    }

    #[test]
    fn a_value_may_have_several_lines() {
        let (header, rows) = (["a".to_owned(), "bb".to_owned()], [vec![Some("x\ny".into()), Some("z".into())]]);
        assert_eq!(align(&header, &rows), " a | bb\n---+----\n x+| z\n y |\n");
        assert_eq!(expand(&header, &rows), "-[ RECORD 1 ]-\na  | x\n   | y\nbb | z\n");
    }
}
