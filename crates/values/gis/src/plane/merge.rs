//! Joins lines where exactly two of them end.

use std::collections::BTreeMap;

use types::modules::postgis::{Coord, Shape};

use super::segment::{Key, key};

/// Each result runs in the direction of most of its parts.
pub fn merge_lines(shape: &Shape) -> Vec<Shape> {
    let lines = shape.leaves().filter(|leaf| leaf.dimension() > 0).flat_map(Shape::paths);
    let lines: Vec<&[Coord]> = lines.filter(|line| line.iter().any(|coord| coord.xy() != line[0].xy())).collect();
    // The lines that end at each position, and whether they leave it in their own direction.
    let mut nodes: BTreeMap<Key, Vec<(usize, bool)>> = BTreeMap::new();
    for (number, line) in lines.iter().enumerate() {
        nodes.entry(key(line[0])).or_default().push((number, true));
        nodes.entry(key(line[line.len() - 1])).or_default().push((number, false));
    }
    let (mut is_used, mut merged) = (vec![false; lines.len()], Vec::new());
    // What is left after the walks from the other nodes are cycles.
    let (passed, ends): (Vec<_>, Vec<_>) = nodes.values().partition(|ends| ends.len() == 2);
    for start in ends.into_iter().chain(passed).flatten() {
        let (mut path, mut balance, mut next) = (Vec::<Coord>::new(), 0, Some(*start));
        while let Some((number, is_forward)) = next.filter(|(number, _)| !is_used[*number]) {
            interrupt::checkpoint();
            is_used[number] = true;
            balance += if is_forward { 1 } else { -1 };
            let from = path.len();
            path.extend(lines[number]);
            if !is_forward {
                path[from..].reverse();
            }
            let node = &nodes[&key(path[path.len() - 1])];
            next = node.iter().copied().find(|(other, _)| node.len() == 2 && *other != number);
        }
        path.dedup_by_key(|coord| key(*coord));
        if balance < 0 {
            path.reverse();
        }
        merged.extend((!path.is_empty()).then_some(Shape::Line(path)));
    }
    merged
}
