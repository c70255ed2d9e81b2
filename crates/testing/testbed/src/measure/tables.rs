//! Fills the marked parts of a Markdown page with tables of results.
//!
//! `<!-- table of GROUP GROUP: COLUMN, COLUMN -->` stands for the rows of these groups that have any of these columns.
//! `<!-- sources -->` stands for the origins of the groups in the tables above it. Each part ends with `<!-- end -->`.

use super::results::{Measurement, Results, Series};
use crate::error::{Error, Result, ensure};
use crate::report::{Origin, RATIO, median, number, quantity};

const SOURCES: &str = "<!-- sources -->";
const END: &str = "<!-- end -->";

/// The groups and the columns that a line asks for, if it is the marker of a table.
pub fn parse_marker(line: &str) -> Option<(Vec<&str>, Vec<&str>)> {
    let (groups, columns) = line.strip_prefix("<!-- table of ")?.strip_suffix(" -->")?.split_once(": ")?;
    Some((groups.split(' ').collect(), columns.split(", ").collect()))
}

pub fn fill(page: &str, results: &Results) -> Result<String> {
    let (mut filled, mut lines, mut shown) = (String::new(), page.lines(), Vec::new());
    while let Some(line) = lines.next() {
        ensure(line != END, format_args!("{END} follows no valid marker"))?;
        filled.extend([line, "\n"]);
        let table = if let Some((groups, columns)) = parse_marker(line) {
            shown.extend(groups.iter().copied());
            figures(results, &groups, &columns)?
        } else if line == SOURCES {
            sources(results, &shown)?
        } else {
            continue;
        };
        if lines.find(|line| line.starts_with("<!--")) != Some(END) {
            return Err(Error::Failed(format!("{line} has no {END}")));
        }
        filled.extend(["\n", &table, "\n", END, "\n"]);
    }
    Ok(filled)
}

fn figures(results: &Results, groups: &[&str], columns: &[&str]) -> Result<String> {
    let mut table = heading(&[&["group", "what"], columns].concat());
    for group in groups {
        let figures = &results.get(group)?.figures;
        let mut rows: Vec<&str> = Vec::new();
        for series in figures.iter().filter(|series| columns.contains(&series.column.as_str())) {
            if !rows.contains(&series.row.as_str()) {
                rows.push(&series.row);
            }
        }
        for (position, row) in rows.into_iter().enumerate() {
            let find = |column: &&str| figures.iter().find(|series| series.row == row && series.column == *column);
            let cells = columns.iter().map(|column| find(column).map(cell).unwrap_or_default());
            let group = if position == 0 { format!("`{group}`") } else { String::new() };
            table += &line([group, row.to_owned()].into_iter().chain(cells));
        }
    }
    Ok(table)
}

/// The median, and the lowest and the highest value if they differ.
fn cell(Series { column, unit, values, .. }: &Series) -> String {
    let is_ratio = column.starts_with(RATIO);
    let write = |value: f64| if is_ratio { format!("{value:.2}") } else { number(value) };
    let middle = if is_ratio { write(median(values)) } else { quantity(median(values), unit) };
    let [lowest, highest] = [f64::min, f64::max].map(|choose| values.iter().copied().reduce(choose).map(write));
    match (lowest, highest) {
        (Some(lowest), Some(highest)) if lowest != highest => format!("{middle} ({lowest}–{highest})"),
        _ => middle,
    }
}

fn sources(results: &Results, groups: &[&str]) -> Result<String> {
    let mut table = heading(&["group", "command", "commit", "build", "date", "rounds", "hardware", "notes"]);
    for group in groups {
        let Measurement { origin, build, rounds, notes, .. } = results.get(group)?;
        let Origin { command, commit, date, hardware, postgres } = origin.clone();
        let notes: Vec<String> = postgres.iter().map(|it| format!("PostgreSQL {it}.")).chain(notes.clone()).collect();
        let rounds = rounds.map_or("unknown".to_owned(), |rounds| rounds.to_string());
        let (group, command) = (format!("`{group}`"), format!("`{command}`"));
        table += &line([group, command, commit, build.clone(), date, rounds, hardware, notes.join(" ")]);
    }
    Ok(table)
}

fn heading(columns: &[&str]) -> String {
    line(columns) + &line(columns.iter().map(|_| "---"))
}

fn line(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let write = |cell: &str| if cell.is_empty() { " |".to_owned() } else { format!(" {} |", cell.replace('|', "\\|")) };
    format!("|{}\n", cells.into_iter().map(|cell| write(cell.as_ref())).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::groups::GROUPS;
    use crate::report::{CAIRN, Figure, Report};

    fn results() -> Results {
        let figure = |row: &str, value| Figure { row: row.into(), column: CAIRN.into(), unit: "/s".into(), value };
        let mut reports = [1500.0, 1000.0, 1100.0]
            .map(|rate| Report { figures: vec![figure("steady", rate), figure("shaky", 1.0)], ..Report::default() });
        reports[1].figures.pop();
        reports[1].failures.push("shaky: the results differ".to_owned());
        Results([("a".to_owned(), Measurement::of(&GROUPS[0], "dist", &reports))].into())
    }

    #[test]
    fn a_table_has_the_median_and_the_spread_of_the_figures_that_all_rounds_have() {
        let page = "<!-- table of a: Cairn -->\nstale\n<!-- end -->\nkept\n<!-- sources -->\n<!-- end -->\n";
        let filled = fill(page, &results()).unwrap();
        let table = "| group | what | Cairn |\n| --- | --- | --- |\n| `a` | steady | 1,100/s (1,000–1,500) |\n";
        assert!(
            filled.starts_with(&format!("<!-- table of a: Cairn -->\n\n{table}\n<!-- end -->\nkept\n")),
            "{filled}"
        );
        assert!(filled.contains("Round 2 FAILED: shaky: the results differ."), "{filled}");
    }

    #[test]
    fn a_damaged_marker_is_an_error_and_costs_no_text() {
        for page in [
            "<!-- table of a: Cairn -->\ntext\n<!-- sources -->\n<!-- end -->",
            "<!-- table of a -->\n<!-- end -->",
            "<!-- table of b: Cairn -->\n<!-- end -->",
        ] {
            assert!(fill(page, &results()).is_err(), "{page}");
        }
    }
}
