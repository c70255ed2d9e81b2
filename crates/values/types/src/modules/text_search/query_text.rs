//! The syntaxes of queries: that of tsquery literals and `to_tsquery`, and that of `websearch_to_tsquery`.

use super::lexeme;
use super::query::{Node, Operator, Term, TsQuery, deeper};
use crate::text_search::Rules;
use sqlstate::{SqlError, SqlResult};

const OPERATOR_CHARS: [char; 6] = ['!', '&', '|', '(', ')', '<'];

/// Turns a written term into lexemes; `None` for a stop word.
pub type Normalize<'a> = &'a dyn Fn(Term) -> SqlResult<Option<Node>>;

/// A subquery without its stop words, and the distances that those covered at its start and its end.
#[derive(Default)]
struct Part {
    node: Option<Node>,
    gap_before: i64,
    gap_after: i64,
}

impl Part {
    fn of(node: Option<Node>) -> Part {
        Part { node, ..Part::default() }
    }

    /// A phrase grows by the stop words that it loses, so `a <-> the <-> b` becomes `a <2> b`.
    fn join(self, operator: Operator, right: Part) -> SqlResult<Part> {
        let distance = if let Operator::Phrase(distance) = operator { Some(i64::from(distance)) } else { None };
        let across = |a: i64, b: i64| distance.map(|distance| a + distance + b);
        Ok(match (&self.node, &right.node) {
            (None, None) => {
                let gap = across(self.gap_before, right.gap_before).unwrap_or(self.gap_before.max(right.gap_before));
                Part { node: None, gap_before: gap, gap_after: gap }
            }
            (None, _) => {
                Part { gap_before: across(self.gap_before, right.gap_before).unwrap_or(right.gap_before), ..right }
            }
            (_, None) => Part { gap_after: across(self.gap_after, right.gap_after).unwrap_or(self.gap_after), ..self },
            _ => match across(self.gap_after, right.gap_before) {
                Some(distance) => Part {
                    node: Node::join(self.node, Operator::phrase(distance)?, right.node)?,
                    gap_before: self.gap_before,
                    gap_after: right.gap_after,
                },
                None => Part::of(Node::join(self.node, operator, right.node)?),
            },
        })
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    rules: Rules,
    normalize: Normalize<'a>,
}

pub fn parse(text: &str, rules: Rules, normalize: Normalize<'_>) -> SqlResult<TsQuery> {
    if rules.trim_start(text).is_empty() {
        return Ok(TsQuery(None));
    }
    let mut parser = Parser { text, rest: text, rules, normalize };
    let part = parser.expression(0, 0)?;
    if rules.trim_start(parser.rest).is_empty() { Ok(TsQuery(part.node)) } else { Err(parser.error("syntax error")) }
}

impl Parser<'_> {
    fn error(&self, problem: &str) -> SqlError {
        SqlError::new(sqlstate::SYNTAX_ERROR, format!("{problem} in tsquery: \"{}\"", self.text))
    }

    fn accept(&mut self, symbol: &str) -> bool {
        self.rest = self.rules.trim_start(self.rest);
        self.rest.strip_prefix(symbol).map(|rest| self.rest = rest).is_some()
    }

    /// Operands that are joined by operators of a higher precedence than `outer`.
    fn expression(&mut self, outer: u8, depth: u16) -> SqlResult<Part> {
        let depth = deeper(depth)?;
        let mut left = self.operand(depth)?;
        loop {
            let before = self.rest;
            match self.operator()?.filter(|operator| operator.precedence() > outer) {
                Some(operator) => left = left.join(operator, self.expression(operator.precedence(), depth)?)?,
                None => {
                    self.rest = before;
                    return Ok(left);
                }
            }
        }
    }

    fn operator(&mut self) -> SqlResult<Option<Operator>> {
        let fixed = [("&", Operator::And), ("|", Operator::Or), ("<->", Operator::Phrase(1))];
        if let Some((_, operator)) = fixed.into_iter().find(|(symbol, _)| self.accept(symbol)) {
            return Ok(Some(operator));
        }
        let distance = if self.accept("<") { lexeme::take_number(&mut self.rest) } else { None };
        distance.filter(|_| self.accept(">")).map(|distance| Operator::phrase(distance.into())).transpose()
    }

    fn operand(&mut self, depth: u16) -> SqlResult<Part> {
        if self.accept("!") {
            let operand = self.operand(deeper(depth)?)?;
            return Ok(Part { node: Node::not(operand.node)?, ..operand });
        }
        if self.accept("(") {
            let inner = self.expression(0, deeper(depth)?)?;
            return if self.accept(")") { Ok(inner) } else { Err(self.error("syntax error")) };
        }
        if self.rest.is_empty() || self.rest.starts_with(':') {
            return Err(self.error(if self.rest.is_empty() { "no operand" } else { "syntax error" }));
        }
        let term = self.term().ok_or_else(|| self.error("syntax error"))?;
        lexeme::check_length(&term.lexeme)?;
        (self.normalize)(term).map(Part::of)
    }

    fn term(&mut self) -> Option<Term> {
        let mut term = Term::plain(&lexeme::take(&mut self.rest, &OPERATOR_CHARS, self.rules)?);
        if let Some(modifiers) = self.rest.strip_prefix(':') {
            self.rest = modifiers.trim_start_matches(|c| c == '*' || lexeme::weight_of(c).is_some());
            let modifiers = &modifiers[..modifiers.len() - self.rest.len()];
            term.is_prefix = modifiers.contains('*');
            term.weights = modifiers.chars().filter_map(lexeme::weight_of).fold(0, |all, weight| all | 1 << weight);
        }
        Some(term)
    }
}

/// Words, "quoted phrases", `or` and `-`. No text is a syntax error.
pub fn parse_web_search(text: &str, rules: Rules, normalize: Normalize<'_>) -> SqlResult<TsQuery> {
    let is_separator = |c: char| rules.is_space(c) || OPERATOR_CHARS.contains(&c) || c == ':';
    let (mut alternatives, mut conjunction, mut after_operand) = (None, None, false);
    let mut rest = text.trim_start_matches(is_separator);
    while !rest.is_empty() {
        if let Some(after) = after_or(rest, rules).filter(|_| after_operand) {
            alternatives = Node::join(alternatives, Operator::Or, conjunction.take())?;
            (rest, after_operand) = (after.trim_start_matches(is_separator), false);
            continue;
        }
        let operand = rest.trim_start_matches(|c| c == '-' || is_separator(c));
        let negations = rest[..rest.len() - operand.len()].matches('-').count();
        let (words, after) = match operand.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => operand.split_at(operand.find(|c| is_separator(c) || c == '"').unwrap_or(operand.len())),
        };
        rest = after.trim_start_matches(is_separator);
        let node = (0..negations).try_fold(normalize(Term::plain(words))?, |node, _| Node::not(node))?;
        (conjunction, after_operand) = (Node::join(conjunction, Operator::And, node)?, true);
    }
    Node::join(alternatives, Operator::Or, conjunction).map(TsQuery)
}

/// What follows the word `or` at the start of the text. It is an ordinary word if only one character follows it, besides spaces.
fn after_or(text: &str, rules: Rules) -> Option<&str> {
    let (_, after) = text.split_at_checked(2).filter(|(word, _)| word.eq_ignore_ascii_case("or"))?;
    let continues_word = |c: char| "-_".contains(c) || c.is_alphanumeric() && (c.is_ascii() || !rules.has_ascii_ctype);
    let further = after.strip_prefix(|c| !continues_word(c))?;
    (!rules.trim_start(further).is_empty()).then_some(after)
}
