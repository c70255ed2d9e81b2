//! Merges spans, and cuts them into pieces.

use keyspace::{Key, Span};

/// Sorts the spans, and merges those that overlap or touch.
pub fn disjoint(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_unstable();
    spans.dedup_by(|span, last| {
        let touches = span.start <= last.end;
        if touches && span.end > last.end {
            last.end = span.end.clone();
        }
        touches
    });
    spans
}

/// The parts of the spans between each two adjacent keys, where there are any.
pub fn cut_at(spans: Vec<Span>, mut keys: &[Key]) -> Vec<Vec<Span>> {
    let mut pieces = vec![Vec::new()];
    for Span { mut start, end } in spans {
        while let Some(key) = keys.first().filter(|key| **key < end) {
            if start < *key {
                let before = Span::new(std::mem::replace(&mut start, key.clone()), key.clone());
                pieces.last_mut().expect("there is a piece").push(before);
            }
            pieces.push(Vec::new());
            keys = &keys[1..];
        }
        pieces.last_mut().expect("there is a piece").push(Span::new(start, end));
    }
    pieces.retain(|piece| !piece.is_empty());
    pieces
}

/// Cuts a span at the first byte in which its first and its last key differ. No key is a proper prefix of such a bound.
pub fn cut_evenly(mut span: Span, first: &[u8], last: &[u8], pieces_max: usize) -> Vec<Span> {
    let Some(at) = first.iter().zip(last).position(|(low, high)| low != high) else { return vec![span] };
    let step = (usize::from(last[at] - first[at]) + 1).div_ceil(pieces_max);
    let mut pieces = Vec::new();
    for byte in (first[at]..=last[at]).step_by(step).skip(1) {
        let bound = Key::from([&first[..at], &[byte]].concat());
        pieces.push(Span::new(std::mem::replace(&mut span.start, bound.clone()), bound));
    }
    pieces.push(span);
    pieces
}
