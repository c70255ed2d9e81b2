//! The text, binary and stored forms of ranges and multiranges.

use super::{Edge, Ranges, Span};
use crate::binary::{self, Input};
use crate::quoted::{self, is_blank};
use crate::{Datum, EvalContext, SqlType, stored};
use sqlstate::{SqlError, SqlResult};

/// The flags of the binary form.
pub(super) const EMPTY: u8 = 0x01;
const LOWER_INCLUSIVE: u8 = 0x02;
const UPPER_INCLUSIVE: u8 = 0x04;
const LOWER_INFINITE: u8 = 0x08;
const UPPER_INFINITE: u8 = 0x10;

/// The range type and the subtype of a range or multirange type.
fn types_of(ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<(SqlType, SqlType)> {
    let range = ty.member_range().unwrap_or(ty);
    let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type with OID {} does not exist", ty.oid));
    Ok((range, ctx.definitions_for(range).range_subtype(range).ok_or_else(missing)?))
}

/// Like [`types_of`], but a domain is kept, so that reading a bound checks it.
fn input_types(ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<(SqlType, SqlType)> {
    let (range, subtype) = types_of(ty, ctx)?;
    Ok((range, ctx.definitions_for(range).declared_subtype(range).unwrap_or(subtype)))
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    is_multirange: bool,
}

pub(super) fn parse(text: &str, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let (range, subtype) = input_types(ty, ctx)?;
    let mut reader = Reader { text, rest: text, is_multirange: range != ty };
    let mut spans = Vec::new();
    if !reader.is_multirange {
        spans.extend(reader.range(range, subtype, ctx)?);
    } else if !reader.accept('{') {
        return Err(reader.malformed("Missing left brace."));
    } else if !reader.accept('}') {
        loop {
            spans.extend(reader.range(range, subtype, ctx)?);
            if reader.accept('}') {
                break;
            }
            if !reader.accept(',') {
                return Err(reader.malformed_unless_ended("Expected comma or end of multirange."));
            }
        }
    }
    if !reader.rest.chars().all(is_blank) {
        return Err(reader.malformed(match text.trim_start().starts_with(['e', 'E']) {
            _ if reader.is_multirange => "Junk after closing right brace.",
            true => "Junk after \"empty\" key word.",
            false => "Junk after right parenthesis or bracket.",
        }));
    }
    Ok(Datum::custom(Ranges::new(ty, spans)))
}

impl Reader<'_> {
    fn malformed(&self, detail: &str) -> SqlError {
        let kind = if self.is_multirange { "multirange" } else { "range" };
        SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("malformed {kind} literal: \"{}\"", self.text))
            .with_detail(detail)
    }

    fn malformed_unless_ended(&self, detail: &str) -> SqlError {
        self.malformed(if self.rest.is_empty() { "Unexpected end of input." } else { detail })
    }

    fn accept(&mut self, symbol: char) -> bool {
        self.rest = self.rest.trim_start_matches(is_blank);
        self.rest.strip_prefix(symbol).map(|rest| self.rest = rest).is_some()
    }

    /// `Some(true)` for the inclusive bracket.
    fn bracket(&mut self, inclusive: char, exclusive: char) -> Option<bool> {
        if self.accept(inclusive) { Some(true) } else { self.accept(exclusive).then_some(false) }
    }

    fn bound(&mut self) -> SqlResult<Option<String>> {
        quoted::take_field(&mut self.rest, &[',', ')', ']']).ok_or_else(|| self.malformed("Unexpected end of input."))
    }

    fn range(&mut self, ty: SqlType, subtype: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Option<Span>> {
        let Some(lower_inclusive) = self.bracket('[', '(') else {
            self.rest = match self.rest.split_at_checked("empty".len()) {
                Some((word, rest)) if word.eq_ignore_ascii_case("empty") => rest,
                _ if self.is_multirange => return Err(self.malformed_unless_ended("Expected range start.")),
                _ => return Err(self.malformed("Missing left parenthesis or bracket.")),
            };
            return Ok(None);
        };
        let lower = self.bound()?;
        if !self.accept(',') {
            return Err(self.malformed("Missing comma after lower bound."));
        }
        let upper = self.bound()?;
        let upper_inclusive = self.bracket(']', ')').ok_or_else(|| self.malformed("Too many commas."))?;
        let value = |text: Option<String>| text.map_or(Ok(Datum::Null), |text| Datum::parse(&text, subtype, ctx));
        let bound_type = ctx.bound_type(ty)?;
        let lower = Edge::lower(value(lower)?, bound_type, lower_inclusive);
        Span::checked(ty, lower, Edge::upper(value(upper)?, bound_type, upper_inclusive))
    }
}

pub(super) fn write(ranges: &Ranges, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
    let (_, subtype) = types_of(ranges.ty, ctx)?;
    let bound = |out: &mut String, edge: &Edge| -> SqlResult<()> {
        if let Some(value) = edge.value() {
            quoted::write_field(out, &value.text_form(subtype, ctx)?, &['(', ')', '[', ']', ',']);
        }
        Ok(())
    };
    let (open, close) = match ranges.spans[..] {
        _ if ranges.is_multirange() => ("{", "}"),
        [] => ("empty", ""),
        _ => ("", ""),
    };
    out.push_str(open);
    for (position, span) in ranges.spans.iter().enumerate() {
        out.push_str(if position > 0 { "," } else { "" });
        out.push(if matches!(span.lower, Edge::Before(..)) { '[' } else { '(' });
        bound(out, &span.lower)?;
        out.push(',');
        bound(out, &span.upper)?;
        out.push(if matches!(span.upper, Edge::After(..)) { ']' } else { ')' });
    }
    out.push_str(close);
    Ok(())
}

pub(super) fn flags(span: &Span) -> u8 {
    let lower = [LOWER_INFINITE, LOWER_INCLUSIVE, 0, 0][usize::from(span.lower.rank())];
    lower | [0, 0, UPPER_INCLUSIVE, UPPER_INFINITE][usize::from(span.upper.rank())]
}

/// The edges that `flags` describes; `value` reads each finite bound.
fn edges<E>(flags: u8, ty: SqlType, mut value: impl FnMut() -> Result<Datum, E>) -> Result<(Edge, Edge), E> {
    let mut bound = |infinite| if flags & infinite == 0 { value() } else { Ok(Datum::Null) };
    let lower = Edge::lower(bound(LOWER_INFINITE)?, ty, flags & LOWER_INCLUSIVE != 0);
    Ok((lower, Edge::upper(bound(UPPER_INFINITE)?, ty, flags & UPPER_INCLUSIVE != 0)))
}

pub(super) fn send(ranges: &Ranges, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
    let (_, subtype) = types_of(ranges.ty, ctx)?;
    let send_span = |out: &mut Vec<u8>, span: Option<&Span>| {
        out.push(span.map_or(EMPTY, flags));
        let mut values = span.into_iter().flat_map(|span| [span.lower.value(), span.upper.value()]).flatten();
        values.try_for_each(|value| binary::write_sized(out, value, subtype, ctx))
    };
    if !ranges.is_multirange() {
        return send_span(out, ranges.spans.first());
    }
    out.extend_from_slice(&(ranges.spans.len() as i32).to_be_bytes());
    ranges.spans.iter().try_for_each(|span| binary::with_length(out, |out| send_span(out, Some(span))))
}

pub(super) fn receive(input: &mut Input<'_>, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let (range, subtype) = input_types(ty, ctx)?;
    let mut spans = Vec::new();
    if range != ty {
        for _ in 0..input.count(5)? {
            let member = input.sized(range, ctx)?;
            spans.extend(member.downcast::<Ranges>().ok_or_else(binary::insufficient)?.spans.iter().cloned());
        }
    } else if let flags = input.u8()?
        && flags & EMPTY == 0
    {
        let (lower, upper) = edges(flags, ctx.bound_type(ty)?, || input.sized(subtype, ctx))?;
        spans.extend(Span::checked(ty, lower, upper)?);
    }
    Ok(Datum::custom(Ranges::new(ty, spans)))
}

/// Unlike the binary form, the stored form can be read without the catalog.
pub(super) fn store(ranges: &Ranges, out: &mut Vec<u8>) {
    for span in &ranges.spans {
        out.push(flags(span));
        [span.lower.value(), span.upper.value()].into_iter().flatten().for_each(|value| stored::put(out, value));
    }
}

pub(super) fn load(mut bytes: &[u8], ty: SqlType) -> Option<Datum> {
    let mut spans = Vec::with_capacity(1);
    while let Some(flags) = bytes.split_off_first() {
        let (lower, upper) = edges(*flags, SqlType::UNKNOWN, || stored::take(&mut bytes)).ok()?;
        spans.push(Span { lower, upper });
    }
    Some(Datum::custom(Ranges { ty, spans }))
}
