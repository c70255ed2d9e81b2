//! Backslash escapes.

use std::sync::Arc;

use super::{Constraint, Node, Parser};
use crate::regular::Options;
use crate::regular::classes::{self, CharSet};
use crate::regular::reason::Reason;

pub(super) const BAD_ESCAPE: Reason = "invalid escape \\ sequence";
const CODE_MAX: u32 = 0x7fff_fffe;

pub(super) enum Escape {
    Code(u32),
    Class(CharSet),
    Constraint(Constraint),
    BackReference(usize),
}

impl Parser<'_> {
    /// After a `\` outside brackets.
    pub(super) fn escaped_atom(&mut self) -> Result<Node, Reason> {
        Ok(match if self.is_advanced() { self.escape()? } else { self.posix_escape()? } {
            Escape::Code(code) => self.literal(code),
            Escape::Class(set) => Node::Set(Arc::new(set)),
            Escape::Constraint(constraint) => Node::Constraint(constraint),
            Escape::BackReference(group) => match self.groups.get(group - 1) {
                Some(Some(_)) if !self.in_lookaround => Node::BackReference(group),
                _ => return Err("invalid backreference number"),
            },
        })
    }

    fn posix_escape(&mut self) -> Result<Escape, Reason> {
        Ok(match (self.take().ok_or(BAD_ESCAPE)?, self.is_basic()) {
            ('<', true) => Escape::Constraint(Constraint::WordStart),
            ('>', true) => Escape::Constraint(Constraint::WordEnd),
            (digit @ '1'..='9', true) => Escape::BackReference(digit as usize - '0' as usize),
            (c, _) => Escape::Code(c.into()),
        })
    }

    /// After a `\` of the advanced syntax.
    pub(super) fn escape(&mut self) -> Result<Escape, Reason> {
        if self.rest.starts_with(|c: char| c.is_ascii_digit()) {
            return self.numeric_escape();
        }
        let c = self.take().ok_or(BAD_ESCAPE)?;
        Ok(match c {
            'd' | 'D' => class("digit", c == 'D', self.options)?,
            's' | 'S' => class("space", c == 'S', self.options)?,
            'w' | 'W' => class("word", c == 'W', self.options)?,
            'A' => Escape::Constraint(Constraint::TextStart),
            'Z' => Escape::Constraint(Constraint::TextEnd),
            'm' => Escape::Constraint(Constraint::WordStart),
            'M' => Escape::Constraint(Constraint::WordEnd),
            'y' => Escape::Constraint(Constraint::WordBoundary),
            'Y' => Escape::Constraint(Constraint::NotWordBoundary),
            'a' => Escape::Code(0x07),
            'b' => Escape::Code(0x08),
            't' => Escape::Code(0x09),
            'n' => Escape::Code(0x0a),
            'v' => Escape::Code(0x0b),
            'f' => Escape::Code(0x0c),
            'r' => Escape::Code(0x0d),
            'e' => Escape::Code(0x1b),
            'B' => Escape::Code('\\'.into()),
            'c' => Escape::Code(u32::from(self.take().ok_or(BAD_ESCAPE)?) & 0x1f),
            'u' => self.hex_escape(4, 4)?,
            'U' => self.hex_escape(8, 8)?,
            'x' => self.hex_escape(1, 255)?,
            c if c.is_ascii_alphabetic() => return Err(BAD_ESCAPE),
            c => Escape::Code(c.into()),
        })
    }

    fn hex_escape(&mut self, least: usize, most: usize) -> Result<Escape, Reason> {
        let before = self.rest.len();
        match self.digits(16, most) {
            Some(code) if code <= CODE_MAX && before - self.rest.len() >= least => Ok(Escape::Code(code)),
            _ => Err(BAD_ESCAPE),
        }
    }

    /// One nonzero digit is a back reference. More digits are one if that group exists, and an octal code otherwise.
    fn numeric_escape(&mut self) -> Result<Escape, Reason> {
        let start = self.rest;
        if !start.starts_with('0')
            && let Some(number) = self.digits(10, 255)
            && (number < 10 || number as usize <= self.groups.len())
        {
            return Ok(Escape::BackReference(number as usize));
        }
        self.rest = start;
        let most = if start.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
        self.digits(8, most).map(Escape::Code).ok_or(BAD_ESCAPE)
    }
}

fn class(name: &str, negated: bool, options: Options) -> Result<Escape, Reason> {
    let set = classes::named(name, options).ok_or(BAD_ESCAPE)?;
    Ok(Escape::Class(if negated { classes::others(&set) } else { set }))
}
