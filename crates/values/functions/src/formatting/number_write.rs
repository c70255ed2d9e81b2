//! `to_char` of numbers: digits laid out by a template.

use sqlstate::SqlResult;
use types::Locales;

use super::number_template::{Anchor, Node, Pattern, Template, parse};
use super::number_text::NumberText;
use super::{ordinal, roman};

pub(super) fn write(
    template: &str,
    locales: Locales,
    digits: impl FnOnce(&mut Template<'_>) -> SqlResult<NumberText>,
) -> SqlResult<String> {
    if template.is_empty() {
        return Ok(String::new());
    }
    let mut template = parse(template, locales)?;
    let number = digits(&mut template)?;
    if template.has_exponent {
        return Ok(number.digits);
    }
    let mut writer = Writer::new(&template, &number);
    for node in &template.nodes {
        match node {
            Node::Character(text) => writer.out.push_str(text),
            Node::Pattern(pattern) => writer.pattern(*pattern)?,
        }
    }
    // The output ends early if the number has fewer digits than the template, as a float beyond its precision does.
    let end = writer.out.find('\0').unwrap_or(writer.out.len());
    writer.out.truncate(end);
    Ok(writer.out)
}

struct Writer<'a> {
    template: &'a Template<'a>,
    number: &'a NumberText,
    out: String,
    sign: Option<Anchor>,
    has_brackets: bool,
    is_sign_written: bool,
    /// With `FM`: the last significant digit after the point, or the point if there is none.
    last_relevant: Option<usize>,
    /// Digits and the point have a slot each, counted through the template.
    slot: usize,
    /// Slots of the whole template, with one for the sign.
    slots: usize,
    /// The next digit.
    at: usize,
    /// The last slot was filled with a digit, so a group separator may follow.
    is_inside: bool,
}

impl<'a> Writer<'a> {
    fn new(template: &'a Template<'a>, number: &'a NumberText) -> Writer<'a> {
        let is_negative = number.is_negative == Some(true);
        let has_own_sign = (template.has_plus || template.has_minus) && !template.is_roman;
        // `PL` alone writes a plus only: a minus still has to be written before the first digit.
        let is_sign_written = if has_own_sign {
            template.has_minus
        } else {
            number.is_negative == Some(false) && template.is_fill && template.sign.is_none()
        };
        let is_at_end = template.whole == template.digits_before_sign && !has_own_sign;
        let sign = template.sign.map(|anchor| if is_at_end { Anchor::Last } else { anchor });
        let has_sign_slot = number.padding > 0 || !is_sign_written;
        let slots = template.whole + template.fraction + usize::from(has_sign_slot) + usize::from(template.has_point);
        Writer {
            template,
            number,
            out: String::new(),
            sign,
            has_brackets: template.has_brackets && (has_own_sign || is_negative || !template.is_fill),
            is_sign_written,
            last_relevant: last_relevant(template, number),
            slot: 0,
            slots,
            at: 0,
            is_inside: false,
        }
    }

    fn is_negative(&self) -> bool {
        self.number.is_negative == Some(true)
    }

    fn digit(&self) -> u8 {
        self.number.digits.as_bytes().get(self.at).copied().unwrap_or(0)
    }

    fn sign_character(&self) -> char {
        match self.number.is_negative {
            Some(true) => '-',
            Some(false) => '+',
            None => '\0',
        }
    }

    /// A blank, which `FM` leaves out.
    fn blank(&mut self) {
        if !self.template.is_fill {
            self.out.push(' ');
        }
    }

    fn pattern(&mut self, pattern: Pattern) -> SqlResult<()> {
        let is_roman = self.template.is_roman;
        match pattern {
            Pattern::Digit | Pattern::Zero | Pattern::Point if !is_roman => self.fill_slot(pattern),
            Pattern::Group if self.is_inside => self.out.push(','),
            Pattern::Group => self.blank(),
            Pattern::Currency => self.out.push(self.template.currency_symbol),
            Pattern::Minus if self.is_negative() => self.out.push('-'),
            Pattern::Plus if self.number.is_negative == Some(false) => self.out.push('+'),
            Pattern::Minus | Pattern::Plus => self.blank(),
            Pattern::PlusOrMinus => self.out.push(self.sign_character()),
            Pattern::Roman { is_upper } => {
                let numeral = &self.number.digits;
                let numeral = if is_upper { numeral.clone() } else { numeral.to_ascii_lowercase() };
                let width = if self.template.is_fill { 0 } else { roman::WIDTH };
                self.out.push_str(&format!("{numeral:>width$}"));
            }
            Pattern::Ordinal { is_upper } => {
                let is_counted = !is_roman && !self.is_negative() && !self.template.has_point;
                if is_counted && !self.number.digits.starts_with('#') {
                    self.out.push_str(ordinal::ending(&self.number.digits, is_upper)?);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// `9.9` shows .1 without the 0 before the point.
    fn is_zero_left_out(&self) -> bool {
        let starts_with_zero = self.at == 0 && self.digit() == b'0';
        self.template.zero_from.is_none() && starts_with_zero && self.template.fraction != 0
    }

    fn is_fraction_left_out(&self) -> bool {
        self.last_relevant.is_some_and(|at| self.number.digits.as_bytes()[at] == b'.')
    }

    fn fill_slot(&mut self, pattern: Pattern) {
        let zero_from = self.template.zero_from.map(|digit| digit - 1);
        self.is_inside = false;
        let is_begun = self.slot >= self.number.padding || zero_from == Some(self.slot);
        if !self.is_sign_written && is_begun && (!self.is_zero_left_out() || self.is_fraction_left_out()) {
            self.leading_sign();
        }
        if self.slot >= self.number.padding {
            self.next_digit(pattern);
        } else if zero_from.is_some_and(|from| from <= self.slot) {
            self.out.push('0');
            self.is_inside = true;
        } else {
            self.blank();
        }
        if self.slot + 2 == self.slots && self.last_relevant != Some(self.at) {
            self.trailing_sign();
        }
        self.slot += 1;
    }

    fn leading_sign(&mut self) {
        let is_negative = self.is_negative();
        match self.sign {
            Some(Anchor::Last) => return,
            Some(Anchor::First) => self.out.push(self.sign_character()),
            None if self.has_brackets => self.out.push(if is_negative { '<' } else { ' ' }),
            None if is_negative => self.out.push('-'),
            None => self.blank(),
        }
        self.is_sign_written = true;
    }

    fn trailing_sign(&mut self) {
        if self.is_sign_written && self.has_brackets {
            self.out.push(if self.is_negative() { '>' } else { ' ' });
        } else if self.sign == Some(Anchor::Last) {
            self.out.push(self.sign_character());
        }
    }

    fn next_digit(&mut self, pattern: Pattern) {
        let digit = self.digit();
        if digit == b'.' {
            if !self.is_fraction_left_out() || self.template.is_fill {
                self.out.push('.');
            }
        } else if self.last_relevant.is_some_and(|last| self.at > last) && pattern != Pattern::Zero {
            // A zero at the end, which `FM` leaves out.
        } else if self.is_zero_left_out() {
            if !self.template.is_fill {
                self.out.push(' ');
            } else if self.is_fraction_left_out() {
                self.out.push('0');
            }
        } else {
            self.out.push(digit.into());
            self.is_inside = true;
        }
        self.at = (self.at + 1).min(self.number.digits.len());
    }
}

fn last_relevant(template: &Template<'_>, number: &NumberText) -> Option<usize> {
    let digits = number.digits.as_bytes();
    let point = digits.iter().position(|digit| *digit == b'.').filter(|_| template.is_fill && template.has_point)?;
    let last = digits.iter().rposition(|digit| *digit != b'0').map_or(point, |last| last.max(point));
    if template.zero_to <= number.padding {
        return Some(last);
    }
    // `0` patterns keep their digits.
    Some(last.max((digits.len() - 1).min(template.zero_to - number.padding)))
}
