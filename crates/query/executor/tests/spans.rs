//! Merging and cutting spans.

#[path = "../src/span_sets.rs"]
mod span_sets;

use keyspace::{Key, Span};

use self::span_sets::{cut_at, cut_evenly, disjoint};

#[test]
fn overlapping_spans_become_one() {
    let span = |start: &str, end: &str| Span::new(Key::from(start), Key::from(end));
    let spans = vec![span("c", "f"), span("a", "b"), span("e", "g"), span("g", "h"), span("cc", "d")];
    assert_eq!(disjoint(spans), [span("a", "b"), span("c", "h")]);
}

#[test]
fn a_span_is_cut_evenly_between_its_keys() {
    let starts = |first: &str, last: &str| {
        let pieces = cut_evenly(Span::new("k".into(), "l".into()), first.as_bytes(), last.as_bytes(), 8);
        assert!(pieces.is_sorted_by(|a, b| a.end == b.start) && pieces[pieces.len() - 1].end == "l".into());
        pieces.iter().map(|piece| String::from_utf8_lossy(&piece.start).into_owned()).collect::<Vec<_>>()
    };
    assert_eq!(starts("kaz", "kaz"), ["k"]);
    assert_eq!(starts("kxaz", "kxca"), ["k", "kxb", "kxc"]);
    assert_eq!(starts("ka", "kz"), ["k", "ke", "ki", "km", "kq", "ku", "ky"]);
}

#[test]
fn the_pieces_cover_exactly_the_spans() {
    let span = |start: &str, end: &str| Span::new(start.into(), end.into());
    let keys = ["a", "c", "c", "g", "k", "z"].map(Key::from);
    assert_eq!(
        cut_at(vec![span("b", "d"), span("e", "g"), span("k", "m")], &keys),
        [vec![span("b", "c")], vec![span("c", "d"), span("e", "g")], vec![span("k", "m")]]
    );
}
