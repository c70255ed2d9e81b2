//! `to_number`: parses a number according to a template.
//!
//! The input need not have the template's shape. Each digit pattern takes the next digit, a literal skips one input
//! character, and a sign is recognized before the first digit and after the last.

use sqlstate::{SqlError, SqlResult};
use types::{EvalContext, Locales, Numeric};

use super::number_template::{Node, Pattern, Template, parse};
use super::roman;

/// NULL for an empty template.
pub(super) fn read(text: &str, template: &str, locales: Locales) -> SqlResult<Option<Numeric>> {
    if template.is_empty() {
        return Ok(None);
    }
    let template = parse(template, locales)?;
    let mixes_numerals = template.is_roman && (template.whole > 0 || template.has_point || template.has_shift);
    for (is_there, name) in [(template.has_exponent, "EEEE"), (mixes_numerals, "RN")] {
        if is_there {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("\"{name}\" not supported for input")));
        }
    }
    let mut reader =
        Reader { template: &template, text: text.as_bytes(), at: 0, sign: ' ', digits: String::new(), point: None };
    for node in &template.nodes {
        if reader.is_at_end() {
            break;
        }
        match node {
            Node::Character(_) => reader.skip_character(),
            Node::Pattern(Pattern::Roman { .. }) => {
                let invalid = || SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid Roman numeral");
                return Ok(Some(Numeric::from(roman::read(&reader.text[reader.at..]).ok_or_else(invalid)?)));
            }
            Node::Pattern(pattern) => reader.pattern(*pattern),
        }
    }
    reader.value().map(Some)
}

struct Reader<'a> {
    template: &'a Template<'a>,
    text: &'a [u8],
    at: usize,
    /// A blank until a sign is found.
    sign: char,
    digits: String,
    /// How many digits there were before the point.
    point: Option<usize>,
}

impl Reader<'_> {
    fn is_at_end(&self) -> bool {
        self.at >= self.text.len()
    }

    fn next(&self) -> u8 {
        self.text.get(self.at).copied().unwrap_or(0)
    }

    /// A character may have several bytes.
    fn skip_character(&mut self) {
        self.at += match self.next() {
            0xc0..=0xdf => 2,
            0xe0..=0xef => 3,
            0xf0..=0xf7 => 4,
            _ => 1,
        };
    }

    /// Skips at most this many characters, but none that can be part of a number.
    fn skip_others(&mut self, count: usize) {
        for _ in 0..count {
            if self.is_at_end() || b"0123456789.,+-".contains(&self.next()) {
                break;
            }
            self.skip_character();
        }
    }

    fn pattern(&mut self, pattern: Pattern) {
        match pattern {
            Pattern::Digit | Pattern::Zero | Pattern::Point => {
                self.number(pattern);
                self.at += 1;
            }
            Pattern::Group if !self.template.is_fill && self.next() == b',' => self.at += 1,
            Pattern::Minus => self.sign_or_other(b"-"),
            Pattern::Plus => self.sign_or_other(b"+"),
            Pattern::PlusOrMinus => self.sign_or_other(b"+-"),
            Pattern::Currency => self.skip_others(1),
            Pattern::Ordinal { .. } if !self.template.has_point => self.skip_others(2),
            _ => {}
        }
    }

    fn sign_or_other(&mut self, signs: &[u8]) {
        if signs.contains(&self.next()) {
            self.sign = self.next().into();
            self.at += 1;
        } else {
            self.skip_others(1);
        }
    }

    /// Reads a digit or the decimal point, with a sign before or after it. The cursor stays on the last byte read.
    fn number(&mut self, pattern: Pattern) {
        if self.next() == b' ' {
            self.at += 1;
        }
        if self.is_at_end() {
            return;
        }
        if self.sign == ' ' && pattern != Pattern::Point && self.count() == 0 {
            self.leading_sign();
        }
        if self.is_at_end() {
            return;
        }
        let Some(is_read) = self.digit_or_point() else { return };
        if self.sign == ' ' && self.count() > 0 {
            self.trailing_sign(is_read);
        }
    }

    /// Digits so far.
    fn count(&self) -> usize {
        self.digits.len() - usize::from(self.point.is_some())
    }

    fn leading_sign(&mut self) {
        self.sign = match self.next() {
            b'-' => '-',
            b'<' if self.template.has_brackets => '-',
            b'+' => '+',
            _ => return,
        };
        self.at += 1;
    }

    /// Whether a digit was read; `None` if the template has no position for another one.
    fn digit_or_point(&mut self) -> Option<bool> {
        let next = self.next();
        if next.is_ascii_digit() {
            if self.point.is_some_and(|point| self.digits.len() - point - 1 == self.template.fraction) {
                return None;
            }
            self.digits.push(next.into());
            return Some(true);
        }
        let is_point = next == b'.' && self.template.has_point && self.point.is_none();
        if is_point {
            self.point = Some(self.digits.len());
            self.digits.push('.');
        }
        Some(is_point)
    }

    /// When `FM9.999999MI` reads `5.01-`, only the input shows where the last digit is.
    fn trailing_sign(&mut self, is_read: bool) {
        if self.template.sign.is_some() {
            let after = self.text.get(self.at + 1);
            if let Some(sign) = after.filter(|after| is_read && matches!(after, b'-' | b'+')) {
                self.sign = (*sign).into();
                self.at += 1;
            }
        } else if !is_read && (self.template.has_plus || self.template.has_minus) && matches!(self.next(), b'-' | b'+')
        {
            self.sign = self.next().into();
        }
    }

    /// The result is limited to the template's digits, and scaled by its `V`.
    fn value(&self) -> SqlResult<Numeric> {
        let digits = self.digits.strip_suffix('.').unwrap_or(&self.digits);
        let fraction = self.point.map_or(0, |point| self.digits.len() - point - 1);
        let value: Numeric = format!("{}{digits}", self.sign).parse()?;
        let precision = self.template.whole + self.template.shift + fraction;
        let value = value.apply_typmod((precision << 16 | fraction) as i32 + 4)?;
        if !self.template.has_shift {
            return Ok(value);
        }
        let places = self.template.shift as i32;
        value.mul(&Numeric::from(10_i32).power(&Numeric::from(-places), &EvalContext::detached())?)
    }
}
