//! Identifies a plan by its shape, and prints it without the statement's constants.

use std::hash::{BuildHasher, Hash, Hasher};
use std::mem::discriminant;

use catalog::Deparser;
use foldhash::fast::FixedState;
use planner::plan::{ExplainStyle, Node, Plan, Scan, explain};

use crate::truncated;

const TEXT_BYTES_MAX: usize = 4096;

/// Equal for plans with the same operators over tables and indexes of the same names.
pub fn id(plan: &Plan) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    for node in plan.nodes().filter(|node| !matches!(node, Node::Project { .. } | Node::Filter { .. })) {
        discriminant(node).hash(&mut hasher);
        match node {
            Node::Scan(scan) => hash_scan(scan, &mut hasher),
            Node::LookupJoin { scan, .. } => hash_scan(scan, &mut hasher),
            Node::Join(join) => (join.equal.len(), join.equal.iter().any(|key| key.is_sorted)).hash(&mut hasher),
            _ => {}
        }
    }
    hasher.finish()
}

fn hash_scan(scan: &Scan, hasher: &mut impl Hasher) {
    let index = scan.table.index(scan.index).map(|index| &index.name);
    (&scan.table.name, index, discriminant(&scan.ranges), scan.reverse).hash(hasher);
}

/// EXPLAIN without costs, with `?` in place of constants.
///
/// EXPLAIN does not quote names. If one contains an apostrophe, constants cannot be told from names, and the caller must
/// pass `with_details: false`, which leaves only the titles of the nodes.
pub(crate) fn text(catalog: Deparser<'_>, plan: &Plan, with_details: bool) -> String {
    let lines = explain(plan, &ExplainStyle { catalog, costs: false, verbose: false, timing: false, actual: None });
    let is_title = |line: &str| ["->", "CTE "].iter().any(|start| line.trim_start().starts_with(start));
    let shown = lines.into_iter().enumerate().filter_map(|(number, line)| match number == 0 || is_title(&line) {
        true => Some(line),
        false => with_details.then(|| without_constants(&line)),
    });
    truncated(&shown.collect::<Vec<_>>().join("\n"), TEXT_BYTES_MAX).to_owned()
}

fn without_constants(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        if c == '\'' {
            // A doubled quote continues the string.
            while chars.any(|c| c == '\'') && chars.next_if_eq(&'\'').is_some() {}
            text.push('?');
        } else if c.is_ascii_digit() && !text.ends_with(|c: char| c.is_alphanumeric() || matches!(c, '_' | '$')) {
            while chars.next_if(|c| c.is_ascii_alphanumeric() || *c == '.').is_some() {}
            text.push('?');
        } else {
            text.push(c);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_and_numbers_are_removed() {
        let line = "  Filter: ((a1 = 'it''s'::text) AND (b_2 > 1.5e3) AND (c = $12) AND (d = ''))";
        assert_eq!(without_constants(line), "  Filter: ((a1 = ?::text) AND (b_2 > ?) AND (c = $12) AND (d = ?))");
    }
}
