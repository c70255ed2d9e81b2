//! Searches in a string under a collation.
//!
//! Under a nondeterministic collation, a match is any substring that equals the part, whatever its length. Each is tried, so a
//! search takes quadratic time, as in PostgreSQL.

use std::ops::Range;

use types::Collation;

/// A piece of a LIKE pattern.
pub(super) enum Piece {
    AnyText,
    AnyCharacter,
    Literal(String),
}

/// The first match of `part`, and the longest one there.
pub(super) fn find(collation: Collation, text: &str, part: &str) -> Option<Range<usize>> {
    if collation.is_deterministic() || part.is_empty() {
        return text.find(part).map(|start| start..start + part.len());
    }
    let longest_at = |start: usize| ends(text, start).rfind(|end| equal(collation, &text[start..*end], part));
    text.char_indices().find_map(|(start, _)| Some(start..longest_at(start)?))
}

/// The pieces between the matches of `separator`, which must not be empty.
pub(super) fn split<'t>(collation: Collation, text: &'t str, separator: &str) -> impl Iterator<Item = &'t str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let found = find(collation, text, separator);
        rest = found.as_ref().map(|found| &text[found.end..]);
        Some(found.map_or(text, |found| &text[..found.start]))
    })
}

/// LIKE under a nondeterministic collation. Each literal is compared as a whole.
pub(super) fn like(collation: Collation, text: &str, pattern: &[Piece]) -> bool {
    // The positions in the text up to which the pieces so far can match, in ascending order.
    let mut reached = vec![0];
    for (number, piece) in pattern.iter().enumerate() {
        let Some(&first) = reached.first() else { return false };
        let mut starts = reached.iter().copied().filter(|start| *start < text.len());
        reached = match piece {
            Piece::AnyText => std::iter::once(first).chain(ends(text, first)).collect(),
            Piece::AnyCharacter => starts.filter_map(|start| ends(text, start).next()).collect(),
            Piece::Literal(literal) if number + 1 == pattern.len() => {
                return starts.any(|start| equal(collation, &text[start..], literal));
            }
            Piece::Literal(literal) => {
                let matches_up_to = |end: &usize| {
                    let mut before = starts.clone().take_while(|start| start <= end);
                    before.any(|start| equal(collation, &text[start..*end], literal))
                };
                std::iter::once(first).chain(ends(text, first)).filter(matches_up_to).collect()
            }
        };
        interrupt::advance(text.len());
    }
    reached.last() == Some(&text.len())
}

/// The ends of the characters from `start` on.
fn ends(text: &str, start: usize) -> impl DoubleEndedIterator<Item = usize> {
    text[start..].char_indices().map(move |(offset, character)| start + offset + character.len_utf8())
}

fn equal(collation: Collation, a: &str, b: &str) -> bool {
    interrupt::advance(64 + a.len());
    collation.equal(a, b)
}
