//! `ts_rewrite`: replaces a part of a query.
//!
//! The search ignores the order and the nesting of the operands of AND and OR. As in PostgreSQL, the result has its
//! operands sorted by a checksum.

use std::cmp::Ordering;

use sqlstate::{SqlError, SqlResult};
use types::Datum;
use types::convert::FromDatum;
use types::modules::text_search::query::{Node, Operator, Term, TsQuery, deeper};

/// Each rule can multiply the size of a query, so the size has a limit.
const NODES_MAX: usize = 100_000;

/// A query whose AND and OR have any number of operands. They are listed from right to left.
#[derive(Clone)]
enum Tree {
    Term(Term),
    /// `None` is NOT.
    Operation(Option<Operator>, Vec<Tree>),
}

/// Applies rules to a query, one after the other.
pub struct Rewriter(Option<Tree>);

impl Rewriter {
    pub fn new(query: &Datum) -> SqlResult<Rewriter> {
        tree_of(query).map(Rewriter)
    }

    /// Replaces `target` by `substitute`. An empty substitute removes it.
    pub fn apply(&mut self, target: &Datum, substitute: &Datum) -> SqlResult<()> {
        let Some(target) = tree_of(target)?.map(Tree::normalized) else { return Ok(()) };
        let substitute = tree_of(substitute)?;
        let size = substitute.as_ref().map_or(0, |substitute| substitute.size());
        let mut rule = Rule { target, substitute, size, budget: NODES_MAX };
        self.0 = self.0.take().map(|tree| rule.apply(tree.normalized())).transpose()?.flatten();
        self.0.iter().try_for_each(|tree| tree.check_depth(0))?;
        if self.0.as_ref().is_some_and(|tree| tree.size() > NODES_MAX) { Err(too_large()) } else { Ok(()) }
    }

    /// Sorts the operands that the last rule added.
    pub fn normalize(&mut self) {
        self.0 = self.0.take().map(Tree::normalized);
    }

    pub fn finish(self) -> SqlResult<Datum> {
        Ok(Datum::custom(TsQuery(self.0.map(Tree::into_node).transpose()?.flatten())))
    }
}

fn tree_of(query: &Datum) -> SqlResult<Option<Tree>> {
    Ok(<&TsQuery>::from_datum(query)?.0.as_ref().map(Tree::of))
}

fn too_large() -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "tsquery is too large")
}

struct Rule {
    target: Tree,
    substitute: Option<Tree>,
    /// The size of the substitute.
    size: usize,
    /// The nodes that may still be added.
    budget: usize,
}

impl Rule {
    fn substitute(&mut self) -> SqlResult<Option<Tree>> {
        self.budget = self.budget.checked_sub(self.size).ok_or_else(too_large)?;
        Ok(self.substitute.clone())
    }

    fn apply(&mut self, tree: Tree) -> SqlResult<Option<Tree>> {
        if tree.order(&self.target).is_eq() {
            return self.substitute();
        }
        let Tree::Operation(operator, operands) = tree else { return Ok(Some(tree)) };
        // A substitute is not searched again, so each operand is marked with whether it is one.
        let mut operands: Vec<(Tree, bool)> = operands.into_iter().map(|operand| (operand, false)).collect();
        if self.remove_target(operator, &mut operands) {
            operands.extend(self.substitute()?.map(|substitute| (substitute.sorted(), true)));
            operands.sort_by(|a, b| a.0.order(&b.0));
        }
        let mut kept = Vec::new();
        for (operand, is_substitute) in operands {
            kept.extend(if is_substitute { Some(operand) } else { self.apply(operand)? });
        }
        Ok(if kept.len() > usize::from(operator.is_some()) {
            Some(Tree::Operation(operator, kept))
        } else {
            kept.pop()
        })
    }

    /// Removes the target's operands, if it has this operator and they are all among `operands`.
    fn remove_target(&self, operator: Option<Operator>, operands: &mut Vec<(Tree, bool)>) -> bool {
        let Tree::Operation(wanted_operator, wanted) = &self.target else { return false };
        if *wanted_operator != operator || wanted.len() >= operands.len() {
            return false;
        }
        let mut wanted = wanted.iter().peekable();
        let is_match = |(operand, _): &(Tree, bool)| wanted.next_if(|next| operand.order(next).is_eq()).is_some();
        let mut matches = operands.iter().map(is_match).collect::<Vec<bool>>().into_iter();
        let has_all = wanted.peek().is_none();
        operands.retain(|_| !has_all || matches.next() == Some(false));
        has_all
    }
}

impl Tree {
    fn of(node: &Node) -> Tree {
        interrupt::checkpoint();
        match node {
            Node::Term(term) => Tree::Term(term.clone()),
            Node::Not { operand, .. } => Tree::Operation(None, vec![Tree::of(operand)]),
            Node::Binary { operator, left, right, .. } => {
                Tree::Operation(Some(*operator), vec![Tree::of(right), Tree::of(left)])
            }
        }
    }

    fn into_node(self) -> SqlResult<Option<Node>> {
        let (operator, mut operands) = match self {
            Tree::Term(term) => return Ok(Some(Node::Term(term))),
            Tree::Operation(operator, operands) => (operator, operands.into_iter().map(Tree::into_node)),
        };
        let first = operands.next().transpose()?.flatten();
        let Some(operator) = operator else { return Node::not(first) };
        // PostgreSQL joins the first two operands, and then the others from the last one backwards.
        let pair = Node::join(operands.next().transpose()?.flatten(), operator, first)?;
        operands.rev().try_fold(pair, |right, left| Node::join(left?, operator, right))
    }

    fn operands(&self) -> &[Tree] {
        if let Tree::Operation(_, operands) = self { operands } else { &[] }
    }

    fn size(&self) -> usize {
        1 + self.operands().iter().map(Tree::size).sum::<usize>()
    }

    fn check_depth(&self, depth: u16) -> SqlResult<()> {
        let depth = deeper(depth)?;
        self.operands().iter().try_for_each(|operand| operand.check_depth(depth))
    }

    fn normalized(self) -> Tree {
        self.flattened().sorted()
    }

    fn flattened(self) -> Tree {
        let Tree::Operation(operator, operands) = self else { return self };
        let is_associative = matches!(operator, Some(Operator::And | Operator::Or));
        let spliced = operands.into_iter().flat_map(|operand| match operand.flattened() {
            Tree::Operation(inner, operands) if is_associative && inner == operator => operands,
            other => vec![other],
        });
        Tree::Operation(operator, spliced.collect())
    }

    fn sorted(self) -> Tree {
        let Tree::Operation(operator, operands) = self else { return self };
        let mut operands: Vec<Tree> = operands.into_iter().map(Tree::sorted).collect();
        if !matches!(operator, Some(Operator::Phrase(_))) {
            operands.sort_by(Tree::order);
        }
        Tree::Operation(operator, operands)
    }

    /// PostgreSQL's order, which ignores weights and prefix marks.
    fn order(&self, other: &Tree) -> Ordering {
        interrupt::checkpoint();
        let rank = |operator: &Option<Operator>| match operator {
            None => (0, 0),
            Some(Operator::And) => (1, 0),
            Some(Operator::Or) => (2, 0),
            Some(Operator::Phrase(distance)) => (3, *distance),
        };
        match (self, other) {
            (Tree::Term(a), Tree::Term(b)) => b.checksum().cmp(&a.checksum()).then_with(|| a.lexeme.cmp(&b.lexeme)),
            (Tree::Term(_), Tree::Operation(..)) => Ordering::Greater,
            (Tree::Operation(..), Tree::Term(_)) => Ordering::Less,
            (Tree::Operation(a, these), Tree::Operation(b, those)) => {
                let ((a, a_distance), (b, b_distance)) = (rank(a), rank(b));
                let operands = || these.iter().zip(those).map(|(a, b)| a.order(b)).find(|order| order.is_ne());
                (b, those.len()).cmp(&(a, these.len())).then_with(|| operands().unwrap_or(b_distance.cmp(&a_distance)))
            }
        }
    }
}
