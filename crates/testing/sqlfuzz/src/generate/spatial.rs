//! Shapes in GiST indexes and under an exclusion constraint. Small integers make them touch often.

use super::random::Random;
use crate::statement::{Kind, Statement};

const TABLE: &str = "\
    CREATE TABLE IF NOT EXISTS shape (id int PRIMARY KEY, p point, b box, c circle, g polygon, EXCLUDE USING gist (b WITH ~=)); \
    CREATE INDEX IF NOT EXISTS shape_index ON shape USING gist (p, c, g)";

const OPERATORS: [&str; 12] = ["&&", "@>", "<@", "~=", "<<", ">>", "&<", "&>", "<<|", "|>>", "&<|", "|&>"];
const AREAS: [&str; 3] = ["b", "c", "g"];

/// Replaces some of the rows.
pub(super) fn write(random: &mut Random) -> Statement {
    let mut rows = Vec::new();
    for _ in 0..40 {
        let shapes = ["p", "b", "c", "g"]
            .map(|column| if random.percent(5) { "NULL".to_owned() } else { shape(random, column) });
        rows.push(format!("({}, {})", random.below(500), shapes.join(", ")));
    }
    let (condition, rows) = (condition(random), rows.join(", "));
    let text =
        format!("{TABLE}; DELETE FROM shape WHERE {condition}; INSERT INTO shape VALUES {rows} ON CONFLICT DO NOTHING");
    Statement::new(Kind::Utility, text)
}

pub(super) fn query(random: &mut Random) -> Statement {
    if random.percent(70) {
        return Statement::new(Kind::Query, format!("SELECT * FROM shape WHERE {}", condition(random)));
    }
    let text = format!("SELECT p <-> {} FROM shape ORDER BY 1 LIMIT {}", shape(random, "p"), random.between(1, 9));
    Statement { ordered: true, ..Statement::new(Kind::Query, text) }
}

fn condition(random: &mut Random) -> String {
    let column = random.pick(&AREAS);
    match random.below(5) {
        0 => format!("p <@ {}", shape(random, column)),
        1 => format!("{column} @> {}", shape(random, "p")),
        _ => format!("{column} {} {}", random.pick(&OPERATORS), shape(random, column)),
    }
}

fn shape(random: &mut Random, column: &str) -> String {
    let (name, count) = match column {
        "p" => ("point", 2),
        "c" => ("circle", 3),
        "b" => ("box", 4),
        _ => ("polygon", 2 * random.between(3, 5)),
    };
    let numbers: Vec<String> = (0..count).map(|_| random.below(12).to_string()).collect();
    format!("{name} '{}'", numbers.join(","))
}
