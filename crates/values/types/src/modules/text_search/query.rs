//! tsquery: a tree of lexemes and operators.

use keyspace::encoding::{put_bytes, put_int};

use super::lexeme::{self, WEIGHT_LETTERS};
use crate::binary::{Input, invalid};
use crate::modules::CustomType;
use crate::{CustomValue, Datum, EvalContext, SqlType, legacy_crc32};
use sqlstate::{SqlError, SqlResult};

pub(crate) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::TSQUERY,
    parse: |text, _, ctx| {
        let rules = ctx.environment.text_search_rules();
        super::query_text::parse(text, rules, &|term| Ok(Some(Node::Term(term)))).map(Datum::custom)
    },
    receive: |input, _, _| receive(input).map(Datum::custom),
    load: None,
    ordered: true,
};

/// Every function on a query recurses over its tree.
const HEIGHT_MAX: u16 = 1000;
const DISTANCE_MAX: u16 = 1 << 14;

/// The item kinds and operator codes of the binary form.
const TERM: u8 = 1;
const OPERATOR: u8 = 2;
const NOT: u8 = 1;
const AND: u8 = 2;
const OR: u8 = 3;
const PHRASE: u8 = 4;

/// `None` is the query without lexemes, which matches nothing.
#[derive(Clone, Debug)]
pub struct TsQuery(pub Option<Node>);

#[derive(Clone, Debug)]
pub enum Node {
    Term(Term),
    Not { operand: Box<Node>, height: u16 },
    Binary { operator: Operator, left: Box<Node>, right: Box<Node>, height: u16 },
}

#[derive(Clone, Debug)]
pub struct Term {
    pub lexeme: String,
    /// A bit for each weight that matches; 0 matches all.
    pub weights: u8,
    pub is_prefix: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Or,
    And,
    /// The right operand follows the left one at this distance.
    Phrase(u16),
}

impl Term {
    pub fn plain(lexeme: &str) -> Term {
        Term { lexeme: lexeme.to_owned(), weights: 0, is_prefix: false }
    }

    /// PostgreSQL orders terms by this first, in descending order.
    pub fn checksum(&self) -> i32 {
        legacy_crc32(&self.lexeme).cast_signed()
    }

    pub fn accepts_weight(&self, weight: u8) -> bool {
        interrupt::advance(4);
        self.weights == 0 || self.weights & 1 << weight != 0
    }

    pub fn accepts_lexeme(&self, lexeme: &str) -> bool {
        interrupt::advance(16);
        if self.is_prefix { lexeme.starts_with(&self.lexeme) } else { lexeme == self.lexeme }
    }
}

impl Operator {
    pub fn phrase(distance: i64) -> SqlResult<Operator> {
        u16::try_from(distance).ok().filter(|distance| *distance <= DISTANCE_MAX).map(Operator::Phrase).ok_or_else(
            || {
                let message = format!(
                    "distance in phrase operator must be an integer value between zero and {DISTANCE_MAX} inclusive"
                );
                SqlError::invalid_parameter(message)
            },
        )
    }

    pub(super) fn precedence(self) -> u8 {
        match self {
            Operator::Or => 1,
            Operator::And => 2,
            Operator::Phrase(_) => 3,
        }
    }
}

/// One more than `height`, within the limit.
pub fn deeper(height: u16) -> SqlResult<u16> {
    interrupt::checkpoint();
    if height < HEIGHT_MAX {
        Ok(height + 1)
    } else {
        Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "tsquery is too complex"))
    }
}

impl Node {
    pub fn not(operand: Option<Node>) -> SqlResult<Option<Node>> {
        operand.map(|operand| Ok(Node::Not { height: deeper(operand.height())?, operand: operand.into() })).transpose()
    }

    /// An absent operand leaves the other one.
    pub fn join(left: Option<Node>, operator: Operator, right: Option<Node>) -> SqlResult<Option<Node>> {
        Ok(match (left, right) {
            (Some(left), Some(right)) => {
                let height = deeper(left.height().max(right.height()))?;
                Some(Node::Binary { operator, left: left.into(), right: right.into(), height })
            }
            (left, right) => left.or(right),
        })
    }

    fn height(&self) -> u16 {
        match self {
            Node::Term(_) => 1,
            Node::Not { height, .. } | Node::Binary { height, .. } => *height,
        }
    }

    /// The part of the query that an index can search for: everything but negations.
    pub fn indexable(&self) -> SqlResult<Option<Node>> {
        match self {
            Node::Term(_) => Ok(Some(self.clone())),
            Node::Not { .. } => Ok(None),
            Node::Binary { operator, left, right, .. } => match (left.indexable()?, right.indexable()?) {
                (None, _) | (_, None) if *operator == Operator::Or => Ok(None),
                (left, right) => Node::join(left, *operator, right),
            },
        }
    }

    /// Operators sort before terms, and a higher operator code or distance before a lower one.
    fn write_key(&self, out: &mut Vec<u8>) {
        match self {
            Node::Term(term) => {
                out.push(u8::MAX);
                put_int(out, -i64::from(term.checksum()));
                put_bytes(out, term.lexeme.as_bytes());
            }
            Node::Not { operand, .. } => {
                out.push(!NOT);
                operand.write_key(out);
            }
            Node::Binary { operator, left, right, .. } => {
                let (code, distance) = match operator {
                    Operator::And => (AND, 0),
                    Operator::Or => (OR, 0),
                    Operator::Phrase(distance) => (PHRASE, *distance),
                };
                out.push(!code);
                right.write_key(out);
                left.write_key(out);
                put_int(out, -i64::from(distance));
            }
        }
    }

    /// `outer` is the precedence below which the node needs parentheses.
    fn write(&self, out: &mut String, outer: u8) {
        match self {
            Node::Term(term) => {
                lexeme::write(out, &term.lexeme);
                out.push_str(if term.is_prefix {
                    ":*"
                } else if term.weights != 0 {
                    ":"
                } else {
                    ""
                });
                out.extend(
                    (0..4).rev().filter(|weight| term.weights & 1 << weight != 0).map(|weight| WEIGHT_LETTERS[weight]),
                );
            }
            Node::Not { operand, .. } => {
                out.push('!');
                operand.write(out, u8::MAX);
            }
            Node::Binary { operator, left, right, .. } => {
                let own = operator.precedence();
                out.push_str(if own < outer { "( " } else { "" });
                left.write(out, own);
                match operator {
                    Operator::Or => out.push_str(" | "),
                    Operator::And => out.push_str(" & "),
                    Operator::Phrase(1) => out.push_str(" <-> "),
                    Operator::Phrase(distance) => out.push_str(&format!(" <{distance}> ")),
                }
                // Phrases are not associative.
                right.write(out, own + u8::from(matches!(operator, Operator::Phrase(_))));
                out.push_str(if own < outer { " )" } else { "" });
            }
        }
    }
}

impl TsQuery {
    /// All nodes in the order of the binary form: an operator, its right operand, then its left one.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        let (mut next, mut pending) = (self.0.as_ref(), Vec::<&Node>::new());
        std::iter::from_fn(move || {
            let node = next?;
            next = match node {
                Node::Term(_) => pending.pop(),
                Node::Not { operand, .. } => Some(&**operand),
                Node::Binary { left, right, .. } => {
                    pending.push(left);
                    Some(&**right)
                }
            };
            Some(node)
        })
    }

    pub fn terms(&self) -> impl Iterator<Item = &Term> {
        self.nodes().filter_map(|node| if let Node::Term(term) = node { Some(term) } else { None })
    }

    fn send(&self, out: &mut Vec<u8>) {
        out.extend((self.nodes().count() as i32).to_be_bytes());
        for node in self.nodes() {
            match node {
                Node::Term(term) => {
                    out.extend([TERM, term.weights, u8::from(term.is_prefix)]);
                    lexeme::send(out, &term.lexeme);
                }
                Node::Not { .. } => out.extend([OPERATOR, NOT]),
                Node::Binary { operator: Operator::And, .. } => out.extend([OPERATOR, AND]),
                Node::Binary { operator: Operator::Or, .. } => out.extend([OPERATOR, OR]),
                Node::Binary { operator: Operator::Phrase(distance), .. } => {
                    out.extend([OPERATOR, PHRASE].into_iter().chain(distance.to_be_bytes()));
                }
            }
        }
    }
}

fn receive(input: &mut Input<'_>) -> SqlResult<TsQuery> {
    Ok(TsQuery(if input.count(2)? == 0 { None } else { receive_node(input, 0)? }))
}

fn receive_node(input: &mut Input<'_>, depth: u16) -> SqlResult<Option<Node>> {
    let depth = deeper(depth)?;
    let operator = match input.take()? {
        [TERM, weights @ ..16] => {
            return Ok(Some(Node::Term(Term {
                weights,
                is_prefix: input.u8()? != 0,
                lexeme: lexeme::receive(input)?,
            })));
        }
        [OPERATOR, NOT] => return Node::not(receive_node(input, depth)?),
        [OPERATOR, AND] => Operator::And,
        [OPERATOR, OR] => Operator::Or,
        [OPERATOR, PHRASE] => Operator::phrase(input.u16()?.into())?,
        _ => return Err(invalid("invalid tsquery: unrecognized item")),
    };
    let right = receive_node(input, depth)?;
    Node::join(receive_node(input, depth)?, operator, right)
}

impl CustomValue for TsQuery {
    fn ty(&self) -> SqlType {
        SqlType::TSQUERY
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        self.0.iter().for_each(|root| root.write(out, 0));
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        self.send(out);
        Ok(())
    }

    /// By the number of nodes, the size of the terms, and then the tree. As in PostgreSQL, weights and prefix marks do not count.
    fn write_key(&self, out: &mut Vec<u8>) {
        put_int(out, self.nodes().count() as i64);
        put_int(out, self.terms().map(|term| term.lexeme.len() as i64 + 1).sum());
        self.0.iter().for_each(|root| root.write_key(out));
    }

    fn heap_bytes(&self) -> usize {
        let lexeme_bytes = |node: &Node| if let Node::Term(term) = node { term.lexeme.len() } else { 0 };
        self.nodes().map(|node| size_of::<Node>() + lexeme_bytes(node)).sum()
    }
}
