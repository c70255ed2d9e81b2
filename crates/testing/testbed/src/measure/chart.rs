//! Draws the ratios of the main benchmarks as an SVG bar chart.

use super::results::Results;
use crate::error::Result;
use crate::report::{RATIO, median};

/// Relative to the directory of the docs.
pub const FILE: &str = "images/performance.svg";

/// The title of each section, and its groups.
const SECTIONS: [(&str, &[&str]); 2] = [
    ("One node", &["pgbench", "scan", "bulk", "sysbench", "orm", "queue"]),
    ("Three nodes", &["pgbench-3", "orm-3", "queue-3"]),
];

const WIDTH: f64 = 720.0;
const LABEL_WIDTH: f64 = 200.0;
const ROW_HEIGHT: u32 = 18;

/// The axis is logarithmic, so that half the speed and twice the speed have bars of the same length.
const TICKS: [f64; 7] = [0.125, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0];

const FASTER: &str = "#2a7f62";
const SLOWER: &str = "#c8702a";
const GRID: &str = "#d0d4d9";

pub fn draw(results: &Results) -> Result<String> {
    let (mut shapes, mut y) = (Vec::new(), 44);
    for (title, groups) in SECTIONS {
        y += ROW_HEIGHT + 6;
        shapes.push(text(12.0, y, title, "start", "bold"));
        for group in groups {
            for series in results.get(group)?.figures.iter().filter(|series| series.column == RATIO) {
                y += ROW_HEIGHT;
                shapes.extend(bar(y, &series.row, median(&series.values)));
            }
        }
    }
    let height = y + ROW_HEIGHT;
    let attributes = format!(r#"width="{WIDTH}" height="{height}" font-family="sans-serif" font-size="12""#);
    let mut lines = vec![
        format!(r#"<svg xmlns="http://www.w3.org/2000/svg" {attributes}>"#),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
        text(position(1.0), 20, "Cairn's speed as a multiple of PostgreSQL's", "middle", "bold"),
    ];
    for tick in TICKS {
        lines.push(format!(r#"<path d="M{:.0} 50V{}" stroke="{GRID}"/>"#, position(tick), height - 8));
        lines.push(text(position(tick), 44, &tick.to_string(), "middle", "normal"));
    }
    lines.extend(shapes);
    Ok(lines.join("\n") + "\n</svg>\n")
}

fn position(ratio: f64) -> f64 {
    let [lowest, .., highest] = TICKS;
    let share = (ratio.clamp(lowest, highest) / lowest).log(highest / lowest);
    LABEL_WIDTH + 40.0 + share * (WIDTH - LABEL_WIDTH - 80.0)
}

fn text(x: f64, y: u32, words: &str, anchor: &str, weight: &str) -> String {
    let words = words.replace('&', "&amp;").replace('<', "&lt;");
    format!(r#"<text x="{x:.0}" y="{y}" text-anchor="{anchor}" font-weight="{weight}">{words}</text>"#)
}

fn bar(y: u32, name: &str, ratio: f64) -> [String; 3] {
    let (left, right) = (position(ratio.min(1.0)), position(ratio.max(1.0)));
    let (colour, x, anchor) = if ratio >= 1.0 { (FASTER, right + 5.0, "start") } else { (SLOWER, left - 5.0, "end") };
    let (top, width) = (y - 11, (right - left).max(1.0));
    [
        text(LABEL_WIDTH, y, name, "end", "normal"),
        format!(r#"<rect x="{left:.0}" y="{top}" width="{width:.0}" height="13" fill="{colour}"/>"#),
        text(x, y, &format!("{ratio:.2}"), anchor, "normal"),
    ]
}
