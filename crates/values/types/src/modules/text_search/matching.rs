//! Whether a document satisfies a query.

use super::query::{Node, Operator, Term, TsQuery};
use super::vector::TsVector;

/// Beyond every position, and low enough that sums of widths do not overflow.
const WIDTH_MAX: i32 = 1 << 20;

/// Where a term occurs.
pub enum Occurrences {
    /// In ascending order; empty if the term does not occur.
    At(Vec<i32>),
    /// The term occurs in a stripped vector, so it can satisfy no phrase.
    WithoutPositions,
}

pub(super) type Lookup<'a> = &'a dyn Fn(&Term) -> Occurrences;

/// The positions at which a part of a phrase ends.
struct Ends {
    positions: Vec<i32>,
    /// The part matches at all other positions.
    negated: bool,
    /// The distance from its first lexeme to its last.
    width: i32,
}

impl TsQuery {
    pub fn matches(&self, vector: &TsVector) -> bool {
        let occurs = |term: &Term| {
            let mut all = vector.find(&term.lexeme, term.is_prefix).map(|entry| entry.positions);
            all.any(|positions| positions.is_empty() || positions.iter().any(|at| term.accepts_weight(at.weight)))
        };
        let lookup = |term: &Term| {
            let mut indexes: Vec<i32> = Vec::new();
            for entry in vector.find(&term.lexeme, term.is_prefix) {
                if entry.positions.is_empty() {
                    return Occurrences::WithoutPositions;
                }
                let accepted = entry.positions.iter().filter(|at| term.accepts_weight(at.weight));
                indexes.extend(accepted.map(|at| i32::from(at.index)));
            }
            indexes.sort_unstable();
            Occurrences::At(indexes)
        };
        self.0.as_ref().is_some_and(|root| holds(root, &occurs, &lookup))
    }

    pub fn matches_with(&self, lookup: Lookup<'_>) -> bool {
        let occurs = |term: &Term| !matches!(lookup(term), Occurrences::At(positions) if positions.is_empty());
        self.0.as_ref().is_some_and(|root| holds(root, &occurs, lookup))
    }
}

/// Only a phrase needs the positions of its terms.
fn holds(node: &Node, occurs: &dyn Fn(&Term) -> bool, lookup: Lookup<'_>) -> bool {
    interrupt::checkpoint();
    let holds = |operand: &Node| holds(operand, occurs, lookup);
    match node {
        Node::Term(term) => occurs(term),
        Node::Not { operand, .. } => !holds(operand),
        Node::Binary { operator: Operator::And, left, right, .. } => holds(left) && holds(right),
        Node::Binary { operator: Operator::Or, left, right, .. } => holds(left) || holds(right),
        Node::Binary { .. } => ends(node, lookup).is_some_and(|ends| ends.is_match()),
    }
}

/// `None` if positions are missing.
fn ends(node: &Node, lookup: Lookup<'_>) -> Option<Ends> {
    interrupt::checkpoint();
    match node {
        Node::Term(term) => match lookup(term) {
            Occurrences::At(positions) => Some(Ends { positions, negated: false, width: 0 }),
            Occurrences::WithoutPositions => None,
        },
        Node::Not { operand, .. } => ends(operand, lookup).map(|ends| Ends { negated: !ends.negated, ..ends }),
        Node::Binary { operator, left, right, .. } => {
            Some(combine(ends(left, lookup)?, *operator, ends(right, lookup)?))
        }
    }
}

fn combine(left: Ends, operator: Operator, right: Ends) -> Ends {
    let width_of = |ends: &Ends| if ends.is_match() { ends.width } else { 0 };
    let width = match operator {
        Operator::Phrase(distance) => (left.width + i32::from(distance) + right.width).min(WIDTH_MAX),
        _ => width_of(&left).max(width_of(&right)),
    };
    // Both operands of AND and OR begin at the same position. In a phrase, the right operand ends the match.
    let left_offset = width - left.width;
    let right_offset = if matches!(operator, Operator::Phrase(_)) { 0 } else { width - right.width };
    let apply = |a: bool, b: bool| if operator == Operator::Or { a || b } else { a && b };
    let negated = apply(left.negated, right.negated);
    let mut positions: Vec<i32> = left.shifted(left_offset).chain(right.shifted(right_offset)).collect();
    positions.sort_unstable();
    positions.dedup();
    positions.retain(|end| apply(left.holds_at(end - left_offset), right.holds_at(end - right_offset)) != negated);
    Ends { positions, negated, width }
}

impl Ends {
    fn is_match(&self) -> bool {
        self.negated || !self.positions.is_empty()
    }

    fn holds_at(&self, position: i32) -> bool {
        self.positions.binary_search(&position).is_ok() != self.negated
    }

    fn shifted(&self, offset: i32) -> impl Iterator<Item = i32> {
        self.positions.iter().map(move |position| position + offset)
    }
}
