//! EXPLAIN as indented lines.

use super::{Actual, ExplainStyle, Shown, width_of};

pub(super) fn lines(shown: &Shown<'_>, style: &ExplainStyle<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    node(shown, style, 0, &mut lines);
    lines
}

fn node(shown: &Shown<'_>, style: &ExplainStyle<'_>, depth: usize, lines: &mut Vec<String>) {
    let indent = indentation(depth);
    lines.extend(shown.subplan.iter().map(|subplan| format!("{indent}{subplan}")));
    let arrow = if depth == 0 { "" } else { "->  " };
    let mut line = format!("{indent}{arrow}{}", shown.title.text);
    let plan = shown.plan;
    if style.costs {
        let (rows, width) = (plan.rows.round() as u64, width_of(plan));
        line.push_str(&format!("  (cost={:.2}..{:.2} rows={rows} width={width})", plan.startup_cost, plan.cost));
    }
    if let Some(actual) = style.actual {
        line.push(' ');
        line.push_str(&done(actual(plan), style.timing));
    }
    lines.push(line);
    let inner = " ".repeat(if depth == 0 { 2 } else { depth * 6 + 2 });
    lines.extend(shown.details.iter().map(|(name, texts)| format!("{inner}{name}: {}", texts.join(", "))));
    if let Some(actual) = style.actual.and_then(|actual| actual(plan)) {
        if actual.requests + actual.entries > 0 {
            lines.push(format!("{inner}Reads: requests={} entries={}", actual.requests, actual.entries));
        }
        lines.extend(actual.sizes(style).map(|(name, size)| format!("{inner}{name}: {size} kB")));
        lines.extend((actual.is_reduced && style.timing).then(|| format!("{inner}Reduced at Ranges: true")));
        if actual.tasks > 0 && style.timing {
            let remote =
                if actual.remote_tasks > 0 { format!(" remote={}", actual.remote_tasks) } else { String::new() };
            lines.push(format!("{inner}Pipeline: tasks={}{remote} time={:.3}", actual.tasks, actual.task_ms()));
        }
        lines.extend((actual.partitions > 0).then(|| format!("{inner}Shuffle Partitions: {}", actual.partitions)));
    }
    for input in &shown.inputs {
        stacker::maybe_grow(64 << 10, 1 << 20, || node(input, style, depth + 1, lines));
    }
}

fn done(actual: Option<Actual>, timing: bool) -> String {
    let Some(actual) = actual else { return "(never executed)".to_owned() };
    let time = if timing { format!("time={:.3} ", actual.ms_per_loop()) } else { String::new() };
    format!("(actual {time}rows={:.0} loops={})", actual.rows_per_loop(), actual.loops.max(1))
}

/// As psql shows it: two spaces, then six for each level.
fn indentation(depth: usize) -> String {
    if depth == 0 { String::new() } else { " ".repeat(depth * 6 - 4) }
}
