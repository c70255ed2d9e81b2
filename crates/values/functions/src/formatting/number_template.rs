//! Number templates: their patterns, and the shape of the number that they describe.

use sqlstate::{SqlError, SqlResult};
use types::Locales;

use super::literal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pattern {
    /// `9`
    Digit,
    /// `0`: a digit that is shown also where the number has none.
    Zero,
    /// `.` and `D`
    Point,
    /// `,` and `G`
    Group,
    /// `L`
    Currency,
    Minus,
    Plus,
    PlusOrMinus,
    /// `S`: the sign beside the first or the last digit.
    Sign,
    /// `PR`: negative numbers in angle brackets.
    Brackets,
    Roman {
        is_upper: bool,
    },
    Ordinal {
        is_upper: bool,
    },
    /// `V`: digits that the number is multiplied by.
    Shift,
    Exponent,
    Fill,
    Blank,
    /// `C` and `SP`, which PostgreSQL accepts and ignores.
    Ignored,
}

/// In upper case; lower case means the same.
const PATTERNS: &[(&str, Pattern)] = &[
    (",", Pattern::Group),
    (".", Pattern::Point),
    ("0", Pattern::Zero),
    ("9", Pattern::Digit),
    ("B", Pattern::Blank),
    ("C", Pattern::Ignored),
    ("D", Pattern::Point),
    ("EEEE", Pattern::Exponent),
    ("FM", Pattern::Fill),
    ("G", Pattern::Group),
    ("L", Pattern::Currency),
    ("MI", Pattern::Minus),
    ("PL", Pattern::Plus),
    ("PR", Pattern::Brackets),
    ("RN", Pattern::Roman { is_upper: true }),
    ("SG", Pattern::PlusOrMinus),
    ("SP", Pattern::Ignored),
    ("S", Pattern::Sign),
    ("TH", Pattern::Ordinal { is_upper: true }),
    ("V", Pattern::Shift),
];

#[derive(Clone, Copy, Debug)]
pub(super) enum Node<'a> {
    Pattern(Pattern),
    Character(&'a str),
}

/// Where `S` puts the sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anchor {
    First,
    Last,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Template<'a> {
    pub nodes: Vec<Node<'a>>,
    /// Digits before the point and after it.
    pub whole: usize,
    pub fraction: usize,
    /// Digits after `V`.
    pub shift: usize,
    /// The first and the last digit position that is zero-padded, counted from 1.
    pub zero_from: Option<usize>,
    pub zero_to: usize,
    pub sign: Option<Anchor>,
    /// Digits before `S`.
    pub digits_before_sign: usize,
    /// The text of `L`, if the template has that pattern.
    pub currency_symbol: char,
    pub has_point: bool,
    pub has_shift: bool,
    pub has_plus: bool,
    pub has_minus: bool,
    pub has_brackets: bool,
    pub has_exponent: bool,
    pub is_blank: bool,
    pub is_fill: bool,
    pub is_roman: bool,
}

fn wrong(message: &str) -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, message)
}

pub(super) fn parse(template: &str, locales: Locales) -> SqlResult<Template<'_>> {
    let (mut out, mut rest) = (Template::default(), template);
    while !rest.is_empty() {
        if let Some((pattern, after)) = pattern(rest) {
            match pattern {
                Pattern::Point | Pattern::Group if !rest.starts_with(['.', ',']) => locales.require_decimal_point()?,
                Pattern::Currency => out.currency_symbol = locales.currency_symbol()?,
                _ => {}
            }
            out.add(pattern)?;
            out.nodes.push(Node::Pattern(pattern));
            rest = after;
        } else {
            rest = literal::take(rest, |character, _| out.nodes.push(Node::Character(character)));
        }
    }
    Ok(out)
}

fn pattern(rest: &str) -> Option<(Pattern, &str)> {
    interrupt::checkpoint();
    PATTERNS.iter().find_map(|(name, pattern)| {
        let head = rest.get(..name.len())?;
        let is_lower = head.bytes().all(|byte| !byte.is_ascii_uppercase()) && head.eq_ignore_ascii_case(name);
        let pattern = match pattern {
            Pattern::Roman { .. } => Pattern::Roman { is_upper: !is_lower },
            Pattern::Ordinal { .. } => Pattern::Ordinal { is_upper: !is_lower },
            other => *other,
        };
        (head == *name || is_lower).then(|| (pattern, &rest[name.len()..]))
    })
}

impl Template<'_> {
    /// Adds a pattern to the shape. The error is 42601 if it conflicts with an earlier one.
    fn add(&mut self, pattern: Pattern) -> SqlResult<()> {
        if self.has_exponent && pattern != Pattern::Exponent {
            return Err(wrong("\"EEEE\" must be the last pattern used"));
        }
        match pattern {
            Pattern::Digit if self.has_brackets => return Err(wrong("\"9\" must be ahead of \"PR\"")),
            Pattern::Zero if self.has_brackets => return Err(wrong("\"0\" must be ahead of \"PR\"")),
            Pattern::Digit if self.has_shift => self.shift += 1,
            Pattern::Digit => self.add_digit(),
            Pattern::Zero => {
                if self.zero_from.is_none() && !self.has_point {
                    self.zero_from = Some(self.whole + 1);
                }
                self.add_digit();
                self.zero_to = self.whole + self.fraction;
            }
            Pattern::Blank => self.is_blank |= self.whole + self.fraction == 0 && self.zero_from.is_none(),
            Pattern::Point => {
                if self.has_point {
                    return Err(wrong("multiple decimal points"));
                }
                self.check_shift(self.has_shift)?;
                self.has_point = true;
            }
            Pattern::Shift => {
                self.check_shift(self.has_point)?;
                self.has_shift = true;
            }
            Pattern::Fill => self.is_fill = true,
            Pattern::Roman { .. } => self.is_roman = true,
            Pattern::Exponent => self.add_exponent()?,
            Pattern::Sign | Pattern::Minus | Pattern::Plus | Pattern::PlusOrMinus | Pattern::Brackets => {
                self.add_sign(pattern)?;
            }
            Pattern::Group | Pattern::Currency | Pattern::Ordinal { .. } | Pattern::Ignored => {}
        }
        Ok(())
    }

    fn add_digit(&mut self) {
        *if self.has_point { &mut self.fraction } else { &mut self.whole } += 1;
    }

    fn check_shift(&self, has_both: bool) -> SqlResult<()> {
        if has_both { Err(wrong("cannot use \"V\" and decimal point together")) } else { Ok(()) }
    }

    fn add_exponent(&mut self) -> SqlResult<()> {
        if self.has_exponent {
            return Err(wrong("cannot use \"EEEE\" twice"));
        }
        let has_sign = self.sign.is_some() || self.has_brackets || self.has_minus || self.has_plus;
        if has_sign || self.is_blank || self.is_fill || self.is_roman || self.has_shift {
            return Err(wrong("\"EEEE\" is incompatible with other formats")
                .with_detail("\"EEEE\" may only be used together with digit and decimal point patterns."));
        }
        self.has_exponent = true;
        Ok(())
    }

    fn add_sign(&mut self, pattern: Pattern) -> SqlResult<()> {
        let has_other = self.has_plus || self.has_minus;
        let twice = |name: &str| Err(wrong(&format!("cannot use \"S\" and \"{name}\" together")));
        match pattern {
            Pattern::Sign if self.sign.is_some() => return Err(wrong("cannot use \"S\" twice")),
            Pattern::Sign if has_other || self.has_brackets => {
                return Err(wrong("cannot use \"S\" and \"PL\"/\"MI\"/\"SG\"/\"PR\" together"));
            }
            Pattern::Sign if self.has_point => self.sign = Some(Anchor::Last),
            Pattern::Sign => (self.sign, self.digits_before_sign) = (Some(Anchor::First), self.whole),
            Pattern::Brackets if self.sign.is_some() || has_other => {
                return Err(wrong("cannot use \"PR\" and \"S\"/\"PL\"/\"MI\"/\"SG\" together"));
            }
            Pattern::Brackets => self.has_brackets = true,
            Pattern::Minus if self.sign.is_some() => return twice("MI"),
            Pattern::Plus if self.sign.is_some() => return twice("PL"),
            _ if self.sign.is_some() => return twice("SG"),
            _ => {
                self.has_minus |= pattern != Pattern::Plus;
                self.has_plus |= pattern != Pattern::Minus;
            }
        }
        Ok(())
    }
}
