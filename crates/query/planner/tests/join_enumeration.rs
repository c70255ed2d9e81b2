//! Tests of the enumeration of joins.

// The module is private to the optimiser, and depends on nothing else.
#[path = "../src/optimise/search/enumerate.rs"]
mod enumerate;

use self::enumerate::connected_pairs;

fn count(size: usize, is_edge: fn(usize, usize) -> bool) -> Option<usize> {
    let of_vertex = |a| (0..size).filter(|b| a != *b && is_edge(a, *b)).fold(0, |set, b| set | 1 << b);
    let neighbours: Vec<u64> = (0..size).map(of_vertex).collect();
    connected_pairs(&neighbours, 30_000).map(|pairs| pairs.len())
}

#[test]
fn chains_cycles_stars_and_cliques_have_the_published_numbers_of_pairs() {
    assert_eq!(count(10, |a, b| a.abs_diff(b) == 1), Some(165));
    assert_eq!(count(10, |a, b| matches!(a.abs_diff(b), 1 | 9)), Some(405));
    assert_eq!(count(10, |a, b| a == 4 || b == 4), Some(2304));
    assert_eq!(count(10, |_, _| true), Some(28_501));
}

#[test]
fn the_budget_ends_the_enumeration() {
    assert_eq!(count(64, |_, _| true), None);
    assert_eq!(count(64, |a, b| a == 0 || b == 0), None);
}
