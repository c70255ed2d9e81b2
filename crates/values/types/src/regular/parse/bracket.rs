//! Bracket expressions: `[a-z]`, `[^[:space:]]`.

use std::sync::Arc;

use super::escape::{BAD_ESCAPE, Escape};
use super::{Constraint, Node, Parser};
use crate::regular::classes::{self, CharSet};
use crate::regular::reason::Reason;

const BAD_BRACKETS: Reason = "brackets [] not balanced";
const BAD_RANGE: Reason = "invalid character range";

enum Item {
    /// A character, which may be an end of a range.
    Code(u32),
    Set(CharSet),
}

impl<'a> Parser<'a> {
    /// After a `[`.
    pub(super) fn bracket(&mut self) -> Result<Node, Reason> {
        if self.accept("[:<:]]") {
            return Ok(Node::Constraint(Constraint::WordStart));
        }
        if self.accept("[:>:]]") {
            return Ok(Node::Constraint(Constraint::WordEnd));
        }
        let negated = self.accept("^");
        let mut set = self.bracket_part()?;
        while !self.accept("]") {
            if self.at_range_dash() {
                return Err(BAD_RANGE);
            }
            set.union(&self.bracket_part()?);
        }
        Ok(if negated { self.complement(set) } else { Node::Set(Arc::new(set)) })
    }

    fn at_range_dash(&self) -> bool {
        self.rest.starts_with('-') && !self.rest.starts_with("-]")
    }

    /// A character, a range or a class.
    fn bracket_part(&mut self) -> Result<CharSet, Reason> {
        let first = match self.bracket_item()? {
            Item::Code(code) => code,
            Item::Set(set) => return Ok(set),
        };
        let mut last = first;
        if self.at_range_dash() {
            self.take();
            last = match self.bracket_item()? {
                Item::Code(code) if code >= first => code,
                _ => return Err(BAD_RANGE),
            };
        }
        Ok(classes::range(first, last, self.options))
    }

    fn bracket_item(&mut self) -> Result<Item, Reason> {
        let options = self.options;
        let element = |name| classes::collating_element(name).ok_or("invalid collating element");
        Ok(match self.take().ok_or(BAD_BRACKETS)? {
            '[' if self.accept(":") => {
                Item::Set(classes::named(self.until(":]")?, options).ok_or("invalid character class")?)
            }
            '[' if self.accept(".") => Item::Code(element(self.until(".]")?)?),
            '[' if self.accept("=") => {
                let code = element(self.until("=]")?)?;
                Item::Set(classes::range(code, code, options))
            }
            '\\' if self.is_advanced() => match self.escape()? {
                Escape::Code(code) => Item::Code(code),
                Escape::Class(set) => Item::Set(set),
                Escape::Constraint(_) | Escape::BackReference(_) => return Err(BAD_ESCAPE),
            },
            c => Item::Code(c.into()),
        })
    }

    fn until(&mut self, close: &str) -> Result<&'a str, Reason> {
        let (name, rest) = self.rest.split_once(close).ok_or(BAD_BRACKETS)?;
        self.rest = rest;
        Ok(name)
    }
}
