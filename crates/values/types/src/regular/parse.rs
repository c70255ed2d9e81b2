//! From a pattern's text to its syntax tree.

mod bracket;
mod escape;

use std::rc::Rc;
use std::sync::Arc;

use super::classes::{self, CharSet};
use super::options::{Flavor, Options};
use super::reason::{DEPTH_MAX, Reason, TOO_COMPLEX};

const REPEAT_MAX: u32 = 255;
const BAD_QUANTIFIER: Reason = "quantifier operand invalid";
const BAD_COUNT: Reason = "invalid repetition count(s)";
const BAD_PARENTHESES: Reason = "parentheses () not balanced";

pub(super) struct Tree {
    pub root: Node,
    /// The bodies of the capturing groups; group 1 is the first.
    pub groups: Vec<Rc<Node>>,
    /// The body of each lookaround, inner ones first, and whether it looks ahead.
    pub lookarounds: Vec<(Node, bool)>,
}

pub(super) enum Node {
    Set(Arc<CharSet>),
    Constraint(Constraint),
    BackReference(usize),
    Capture(usize, Rc<Node>),
    Repeat { atom: Box<Node>, bounds: Bounds, preference: Option<Preference> },
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
}

/// A condition on a position in the text.
#[derive(Clone, Copy)]
pub(super) enum Constraint {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordStart,
    WordEnd,
    WordBoundary,
    NotWordBoundary,
    Lookaround { index: usize, negated: bool },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Bounds {
    pub min: u32,
    pub max: Option<u32>,
}

impl Bounds {
    pub const ONCE: Bounds = Bounds { min: 1, max: Some(1) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Preference {
    Longest,
    Shortest,
}

pub(super) fn parse(pattern: &str, options: Options) -> Result<Tree, Reason> {
    let mut parser =
        Parser { rest: pattern, options, groups: Vec::new(), lookarounds: Vec::new(), depth: 0, in_lookaround: false };
    let root = match options.flavor {
        Flavor::Literal => Node::Sequence(pattern.chars().map(|c| parser.literal(c.into())).collect()),
        _ => parser.alternatives()?,
    };
    Ok(Tree { root, groups: parser.groups.into_iter().flatten().collect(), lookarounds: parser.lookarounds })
}

struct Parser<'a> {
    rest: &'a str,
    options: Options,
    /// `None` while a group is open.
    groups: Vec<Option<Rc<Node>>>,
    lookarounds: Vec<(Node, bool)>,
    depth: usize,
    in_lookaround: bool,
}

impl Parser<'_> {
    fn take(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn accept(&mut self, text: &str) -> bool {
        let found = self.rest.strip_prefix(text);
        self.rest = found.unwrap_or(self.rest);
        found.is_some()
    }

    /// Up to `most` digits; `None` if there is none. A value that overflows saturates.
    fn digits(&mut self, radix: u32, most: usize) -> Option<u32> {
        let count = self.rest.chars().take(most).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        (count > 0).then(|| u32::from_str_radix(digits, radix).unwrap_or(u32::MAX))
    }

    fn is_basic(&self) -> bool {
        self.options.flavor == Flavor::Basic
    }

    fn is_advanced(&self) -> bool {
        self.options.flavor == Flavor::Advanced
    }

    /// Skips comments and, in the expanded syntax, white space.
    fn skip_ignored(&mut self) {
        loop {
            if self.options.expanded {
                self.rest = self.rest.trim_start();
            }
            let end = if self.options.expanded && self.accept("#") {
                '\n'
            } else if self.is_advanced() && self.accept("(?#") {
                ')'
            } else {
                return;
            };
            self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    fn closing_parenthesis(&self) -> &'static str {
        if self.is_basic() { "\\)" } else { ")" }
    }

    fn alternatives(&mut self) -> Result<Node, Reason> {
        let mut branches = vec![self.branch()?];
        while self.accept("|") {
            branches.push(self.branch()?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Alternatives(branches) })
    }

    fn branch(&mut self) -> Result<Node, Reason> {
        let mut items = Vec::new();
        loop {
            interrupt::checkpoint();
            self.skip_ignored();
            let ends_group = self.depth > 0 && self.rest.starts_with(self.closing_parenthesis());
            if self.rest.is_empty() || ends_group || !self.is_basic() && self.rest.starts_with('|') {
                return Ok(Node::Sequence(items));
            }
            let atom = if self.is_basic() { self.basic_atom(&items)? } else { self.atom()? };
            items.push(if matches!(atom, Node::Constraint(_)) { atom } else { self.quantified(atom)? });
        }
    }

    fn atom(&mut self) -> Result<Node, Reason> {
        if self.quantifier()?.is_some() {
            return Err(BAD_QUANTIFIER);
        }
        match self.take() {
            Some('(') => self.parenthesized(),
            Some(')') if self.is_advanced() => Err(BAD_PARENTHESES),
            Some('^') => Ok(self.anchor(Constraint::TextStart, Constraint::LineStart)),
            Some('$') => Ok(self.anchor(Constraint::TextEnd, Constraint::LineEnd)),
            Some('\\') => self.escaped_atom(),
            other => self.common_atom(other),
        }
    }

    /// In the basic syntax `*`, `^` and `$` are special only in some positions. `before` is the branch so far.
    fn basic_atom(&mut self, before: &[Node]) -> Result<Node, Reason> {
        let is_first = matches!(before, [] | [Node::Constraint(Constraint::TextStart | Constraint::LineStart)]);
        if !(is_first && self.rest.starts_with('*')) && self.quantifier()?.is_some() {
            return Err(BAD_QUANTIFIER);
        }
        let c = self.take();
        if c == Some('$') {
            self.skip_ignored();
        }
        match c {
            Some('^') if before.is_empty() => Ok(self.anchor(Constraint::TextStart, Constraint::LineStart)),
            Some('$') if self.rest.is_empty() || self.rest.starts_with("\\)") => {
                Ok(self.anchor(Constraint::TextEnd, Constraint::LineEnd))
            }
            Some('\\') if self.accept("(") => self.capture(),
            Some('\\') if self.accept(")") => Err(BAD_PARENTHESES),
            Some('\\') => self.escaped_atom(),
            other => self.common_atom(other),
        }
    }

    /// The atoms that all flavors write alike.
    fn common_atom(&mut self, first: Option<char>) -> Result<Node, Reason> {
        Ok(match first {
            Some('[') => self.bracket()?,
            Some('.') => self.complement(CharSet::empty()),
            Some(c) => self.literal(c.into()),
            None => Node::Sequence(Vec::new()),
        })
    }

    fn literal(&self, code: u32) -> Node {
        Node::Set(Arc::new(classes::range(code, code, self.options)))
    }

    fn complement(&self, mut set: CharSet) -> Node {
        if self.options.newline_stops {
            set.union(&classes::range('\n'.into(), '\n'.into(), Options::default()));
        }
        Node::Set(Arc::new(classes::others(&set)))
    }

    fn anchor(&self, of_text: Constraint, of_line: Constraint) -> Node {
        Node::Constraint(if self.options.newline_anchors { of_line } else { of_text })
    }

    /// After a `(`.
    fn parenthesized(&mut self) -> Result<Node, Reason> {
        if !self.is_advanced() || !self.accept("?") {
            return self.capture();
        }
        if self.accept(":") {
            return self.group_body();
        }
        let ahead = !self.accept("<");
        let negated = match self.take() {
            Some('=') => false,
            Some('!') => true,
            _ => return Err(BAD_QUANTIFIER),
        };
        let outer = std::mem::replace(&mut self.in_lookaround, true);
        let body = self.group_body()?;
        self.in_lookaround = outer;
        self.lookarounds.push((body, ahead));
        Ok(Node::Constraint(Constraint::Lookaround { index: self.lookarounds.len() - 1, negated }))
    }

    /// Parentheses inside a lookaround do not capture.
    fn capture(&mut self) -> Result<Node, Reason> {
        if self.in_lookaround {
            return self.group_body();
        }
        self.groups.push(None);
        let number = self.groups.len();
        let body = Rc::new(self.group_body()?);
        self.groups[number - 1] = Some(body.clone());
        Ok(Node::Capture(number, body))
    }

    fn group_body(&mut self) -> Result<Node, Reason> {
        if self.depth == DEPTH_MAX {
            return Err(TOO_COMPLEX);
        }
        self.depth += 1;
        let body = self.alternatives()?;
        self.depth -= 1;
        if self.accept(self.closing_parenthesis()) { Ok(body) } else { Err(BAD_PARENTHESES) }
    }

    fn quantified(&mut self, atom: Node) -> Result<Node, Reason> {
        self.skip_ignored();
        let Some((bounds, has_preference)) = self.quantifier()? else { return Ok(atom) };
        let is_lazy = self.is_advanced() && self.accept("?");
        let preference = has_preference.then_some(if is_lazy { Preference::Shortest } else { Preference::Longest });
        Ok(Node::Repeat { atom: Box::new(atom), bounds, preference })
    }

    /// The quantifier that comes next, and whether it has a preference of its own: `{m}` leaves that to its atom.
    fn quantifier(&mut self) -> Result<Option<(Bounds, bool)>, Reason> {
        let before = self.rest;
        let (min, max) = match (self.take(), self.is_basic()) {
            (Some('*'), _) => (0, None),
            (Some('+'), false) => (1, None),
            (Some('?'), false) => (0, Some(1)),
            (Some('{'), false) if self.starts_count() => return self.bounds("}").map(Some),
            (Some('\\'), true) if self.accept("{") => return self.bounds("\\}").map(Some),
            _ => {
                self.rest = before;
                return Ok(None);
            }
        };
        Ok(Some((Bounds { min, max }, true)))
    }

    fn starts_count(&self) -> bool {
        let rest = if self.options.expanded { self.rest.trim_start() } else { self.rest };
        rest.starts_with(|c: char| c.is_ascii_digit())
    }

    /// After a `{`.
    fn bounds(&mut self, close: &str) -> Result<(Bounds, bool), Reason> {
        let min = self.count()?.unwrap_or(0);
        let is_range = self.accept(",");
        let max = if is_range { self.count()? } else { Some(min) };
        if self.rest.is_empty() {
            return Err("braces {} not balanced");
        }
        if max.is_some_and(|max| max < min) || !self.accept(close) {
            return Err(BAD_COUNT);
        }
        Ok((Bounds { min, max }, is_range))
    }

    fn count(&mut self) -> Result<Option<u32>, Reason> {
        self.skip_ignored();
        let count = self.digits(10, usize::MAX);
        self.skip_ignored();
        if count.is_some_and(|count| count > REPEAT_MAX) { Err(BAD_COUNT) } else { Ok(count) }
    }
}
