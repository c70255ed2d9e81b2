//! Approximates a regular expression by LIKE patterns, for the search of a trigram index.
//!
//! ```text
//! colou?r (red|blue)    %colo%r red%    %colo%r blue%
//! ```

use super::options::Options;
use super::parse::{self, Constraint, Node};
use crate::letter_case::lower_char;

/// A part of the expression that would make more patterns than this becomes a wildcard.
const PATTERNS_MAX: usize = 32;

/// A longer expression is not analysed.
const BYTES_MAX: usize = 1024;

/// A text that matches `pattern` matches one of these LIKE patterns, if case is ignored. A space in them may also stand for
/// the start or the end of a line. `None` if the pattern is invalid or too long.
pub fn outline(pattern: &str, options: Options) -> Option<Vec<String>> {
    if pattern.len() > BYTES_MAX {
        return None;
    }
    let (pattern, options) = options.with_prefixes(pattern).ok()?;
    let tree = parse::parse(pattern, options).ok()?;
    Some(patterns(&tree.root).iter().map(|pattern| format!("%{pattern}%")).collect())
}

fn patterns(node: &Node) -> Vec<String> {
    use Constraint::{LineEnd, LineStart, TextEnd, TextStart};
    let wildcard = || vec!["%".to_owned()];
    match node {
        Node::Set(set) => {
            let mut chars = set.iter().flat_map(|range| range.start()..=range.end());
            let only = chars.next().filter(|first| chars.all(|other| lower_char(other) == lower_char(*first)));
            only.map_or_else(wildcard, |only| vec![format!("\\{only}")])
        }
        Node::Constraint(TextStart | TextEnd | LineStart | LineEnd) => vec![" ".to_owned()],
        Node::Constraint(_) => vec![String::new()],
        Node::Capture(_, body) => patterns(body),
        Node::Repeat { atom, bounds, .. } if bounds.min > 0 => patterns(atom).into_iter().map(|it| it + "%").collect(),
        Node::Repeat { .. } | Node::BackReference(_) => wildcard(),
        Node::Alternatives(branches) => {
            let all: Vec<String> = branches.iter().flat_map(patterns).collect();
            if all.len() > PATTERNS_MAX { wildcard() } else { all }
        }
        Node::Sequence(items) => items.iter().map(patterns).fold(vec![String::new()], |heads, tails| {
            let tails = if heads.len() * tails.len() > PATTERNS_MAX { wildcard() } else { tails };
            heads.iter().flat_map(|head| tails.iter().map(move |tail| format!("{head}{tail}"))).collect()
        }),
    }
}
