//! The commonest operators, evaluated without a call and without intermediate [`Datum`]s.
//!
//! A primitive only computes the ordinary case. For NULL, an overflow or any other operand it returns `None`, and the caller
//! evaluates the same expression by the operator's function. That is safe because nothing here has an effect.

use std::cmp::Ordering;
use std::sync::LazyLock;

use types::word::Kind;
use types::{CastMethod, Datum, FunctionId, SqlType, procs};

use crate::Expr;

/// The most levels of arithmetic below one operator. It bounds the stack, and the work that a failed attempt wastes.
const DEPTH_MAX: u32 = 4;

/// Longer strings are compared where the comparison can be cancelled.
const TEXT_BYTES_MAX: usize = 1024;

/// The primitives, indexed by the OIDs of their functions.
static PRIMITIVES: LazyLock<Vec<Option<Primitive>>> = LazyLock::new(|| {
    let mut by_id = Vec::new();
    for entry in procs::all() {
        if let Some(primitive) = Primitive::of_source(entry.source) {
            let id = entry.id.0 as usize;
            by_id.resize(by_id.len().max(id + 1), None);
            by_id[id] = Some(primitive);
        }
    }
    by_id
});

#[derive(Clone, Copy)]
enum Primitive {
    Comparison(Comparison),
    /// An operator of integers, and the type of its result.
    Arithmetic(Operator, Kind),
}

/// A comparison of integers, dates, times, timestamps, numerics or strings.
#[derive(Clone, Copy)]
pub(crate) struct Comparison {
    /// The result if the left operand is less, equal and greater.
    results: [bool; 3],
}

#[derive(Clone, Copy)]
enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Primitive {
    /// The primitive of the function with this name in PostgreSQL's source.
    fn of_source(source: &str) -> Option<Primitive> {
        let integer = source.strip_prefix("int").and_then(|rest| {
            let name = rest.trim_start_matches(['2', '4', '8']);
            Some((rest[..rest.len() - name.len()].bytes().max()?, name))
        });
        let Some((width, name)) = integer else {
            let prefixes = ["date_", "time_", "timestamp_", "numeric_", "text_", "text"];
            return Comparison::named(prefixes.iter().find_map(|it| source.strip_prefix(it))?)
                .map(Primitive::Comparison);
        };
        let operator = match name {
            "pl" => Operator::Add,
            "mi" => Operator::Subtract,
            "mul" => Operator::Multiply,
            "div" => Operator::Divide,
            "mod" => Operator::Remainder,
            _ => return Comparison::named(name).map(Primitive::Comparison),
        };
        let kind = match width {
            b'2' => Kind::Int2,
            b'4' => Kind::Int4,
            _ => Kind::Int8,
        };
        Some(Primitive::Arithmetic(operator, kind))
    }

    #[inline]
    fn of(function: FunctionId) -> Option<Primitive> {
        *PRIMITIVES.get(function.0 as usize)?
    }
}

impl Comparison {
    fn named(name: &str) -> Option<Comparison> {
        let results = match name {
            "eq" => [false, true, false],
            "ne" => [true, false, true],
            "lt" => [true, false, false],
            "le" => [true, true, false],
            "gt" => [false, false, true],
            "ge" => [false, true, true],
            _ => return None,
        };
        Some(Comparison { results })
    }

    #[inline]
    pub fn of(function: FunctionId) -> Option<Comparison> {
        if let Primitive::Comparison(comparison) = Primitive::of(function)? { Some(comparison) } else { None }
    }

    /// The types of the operands are needed only for strings.
    #[inline]
    pub fn test(self, a: &Datum, b: &Datum, types: impl FnOnce() -> [SqlType; 2]) -> Option<bool> {
        Some(self.result(match (a, b) {
            (Datum::Numeric(a), Datum::Numeric(b)) => (a.heap_bytes() + b.heap_bytes() == 0).then(|| a.cmp(b))?,
            (Datum::Text(a), Datum::Text(b)) => {
                let uses_order = self.results[0] != self.results[2];
                let is_bytewise = types()
                    .iter()
                    .all(|ty| if uses_order { !ty.collation.is_linguistic() } else { ty.collation.is_deterministic() });
                (is_bytewise && a.len() <= TEXT_BYTES_MAX).then(|| a.cmp(b))?
            }
            _ => word_of(a)?.cmp(&word_of(b)?),
        }))
    }

    #[inline]
    fn result(self, order: Ordering) -> bool {
        self.results[(order as isize + 1) as usize]
    }
}

impl Operator {
    #[inline]
    fn apply(self, a: i64, b: i64) -> Option<i64> {
        match self {
            Operator::Add => a.checked_add(b),
            Operator::Subtract => a.checked_sub(b),
            Operator::Multiply => a.checked_mul(b),
            Operator::Divide => a.checked_div(b),
            Operator::Remainder => a.checked_rem(b),
        }
    }
}

/// The values that the columns and parameters of an expression have.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub row: &'a [Datum],
    pub params: &'a [Datum],
}

impl<'a> Inputs<'a> {
    /// The value of a call.
    #[inline]
    pub fn call(&self, function: FunctionId, args: &'a [Expr]) -> Option<Datum> {
        let (primitive, [a, b]) = (Primitive::of(function)?, args) else { return None };
        match primitive {
            Primitive::Comparison(comparison) => self.compare(comparison, a, b).map(Datum::Bool),
            Primitive::Arithmetic(operator, kind) => {
                let word = operator.apply(self.word(a, DEPTH_MAX)?, self.word(b, DEPTH_MAX)?)?;
                fits(word, kind).then(|| kind.datum(word))
            }
        }
    }

    /// The truth of a condition.
    #[inline]
    pub fn test(&self, condition: &'a Expr) -> Option<bool> {
        let Expr::Call { function, args, .. } = condition else { return None };
        let [a, b] = &args[..] else { return None };
        self.compare(Comparison::of(*function)?, a, b)
    }

    #[inline]
    fn compare(&self, comparison: Comparison, a: &'a Expr, b: &'a Expr) -> Option<bool> {
        match (self.compared(a), self.compared(b)) {
            (Some(left), Some(right)) => comparison.test(left, right, || [a.ty(), b.ty()]),
            _ => Some(comparison.result(self.word(a, DEPTH_MAX)?.cmp(&self.word(b, DEPTH_MAX)?))),
        }
    }

    /// Also looks through the cast to text with which a varchar is compared.
    #[inline]
    fn compared(&self, expr: &'a Expr) -> Option<&'a Datum> {
        match expr {
            Expr::Cast { arg, method: CastMethod::Relabel, ty, .. } if ty.base() == SqlType::TEXT => self.leaf(arg),
            _ => self.leaf(expr),
        }
    }

    /// The value of a column, a constant or a parameter.
    #[inline]
    pub fn leaf(&self, expr: &'a Expr) -> Option<&'a Datum> {
        match expr {
            Expr::Column { index, .. } => Some(&self.row[*index]),
            Expr::Const { value, .. } => Some(value),
            Expr::Param { index, .. } => self.params.get(*index),
            _ => None,
        }
    }

    #[inline]
    fn word(&self, expr: &'a Expr, depth: u32) -> Option<i64> {
        match self.leaf(expr) {
            Some(value) => word_of(value),
            None => self.integer(expr, depth.checked_sub(1)?),
        }
    }

    /// An element of a one-dimensional array that is a [leaf](Inputs::leaf).
    #[inline(never)]
    pub fn element(&self, array: &'a Expr, indexes: &'a [Expr]) -> Option<&'a Datum> {
        self.element_within(array, indexes, DEPTH_MAX)
    }

    #[inline]
    fn element_within(&self, array: &'a Expr, indexes: &'a [Expr], depth: u32) -> Option<&'a Datum> {
        let (Datum::Array(array), [index]) = (self.leaf(array)?, indexes) else { return None };
        let [(_, lower)] = array.dimensions[..] else { return None };
        array.elements.get(usize::try_from(self.word(index, depth)?.checked_sub(lower.into())?).ok()?)
    }

    /// The value of an arithmetic operator, a subscript, or a cast between integer types.
    fn integer(&self, expr: &'a Expr, depth: u32) -> Option<i64> {
        let (word, kind) = match expr {
            Expr::Call { function, args, .. } => {
                let (Primitive::Arithmetic(operator, kind), [a, b]) = (Primitive::of(*function)?, &args[..]) else {
                    return None;
                };
                (operator.apply(self.word(a, depth)?, self.word(b, depth)?)?, kind)
            }
            Expr::Cast { arg, method: CastMethod::Function, ty, .. } => {
                let kind = integer_kind(arg.ty()).and(integer_kind(*ty))?;
                (self.word(arg, depth)?, kind)
            }
            Expr::Subscript { array, indexes, .. } => return word_of(self.element_within(array, indexes, depth)?),
            _ => return None,
        };
        fits(word, kind).then_some(word)
    }
}

/// A number that orders values of one type, and integers of any.
#[inline]
fn word_of(value: &Datum) -> Option<i64> {
    match *value {
        Datum::Int2(word) => Some(word.into()),
        Datum::Int4(word) | Datum::Date(word) => Some(word.into()),
        Datum::Int8(word) | Datum::Time(word) | Datum::Timestamp(word) | Datum::TimestampTz(word) => Some(word),
        _ => None,
    }
}

#[inline]
fn integer_kind(ty: SqlType) -> Option<Kind> {
    match ty.base() {
        SqlType::INT2 => Some(Kind::Int2),
        SqlType::INT4 => Some(Kind::Int4),
        SqlType::INT8 => Some(Kind::Int8),
        _ => None,
    }
}

#[inline]
fn fits(word: i64, kind: Kind) -> bool {
    match kind {
        Kind::Int2 => i16::try_from(word).is_ok(),
        Kind::Int4 => i32::try_from(word).is_ok(),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use types::{Collation, EvalContext};

    use super::*;
    use crate::{Call, FunctionEntry};

    const NO_INPUTS: Inputs<'static> = Inputs { row: &[], params: &[] };

    /// Values of the type at and around its limits, and NULL.
    fn samples(ty: SqlType) -> Vec<Expr> {
        let texts = "0|1|-1|7|-7|32767|-32768|2147483647|-2147483648|9223372036854775807|-9223372036854775808|\
            7.00|7.5|1e50|NaN|infinity|-infinity|2024-02-29|2024-02-29 12:00+02|12:00|24:00||a|a |B|ä";
        let values = texts.split('|').filter_map(|text| Datum::parse(text, ty, &EvalContext::detached()).ok());
        values.chain([Datum::Null]).map(|value| Expr::Const { value, ty }).collect()
    }

    fn value(constant: &Expr) -> &Datum {
        NO_INPUTS.leaf(constant).unwrap()
    }

    fn call(source: &str, args: [Expr; 2]) -> Expr {
        let entry = crate::all().iter().find(|entry| entry.source == source).unwrap();
        Expr::Call { function: entry.id, args: args.into(), ty: entry.result.into() }
    }

    /// Returns the number of results that the primitive has computed.
    fn compare_with_function(entry: &FunctionEntry, collation: Collation) -> usize {
        let (ctx, mut computed) = (EvalContext::detached(), 0);
        let types = [SqlType::from(entry.args[0]), SqlType::from(entry.args[1]).with_collation(collation)];
        for a in samples(types[0]) {
            for b in samples(types[1]) {
                let info = Call::new(&ctx, &types, entry.result.into());
                let expected = crate::call(entry.id, &info, &[value(&a), value(&b)]);
                let args = vec![a.clone(), b];
                computed += usize::from(NO_INPUTS.call(entry.id, &args).is_some());
                let call = Expr::Call { function: entry.id, args, ty: entry.result.into() };
                assert_eq!(format!("{:?}", call.eval(&[], &ctx)), format!("{expected:?}"), "{call:?}");
                if call.ty() == SqlType::BOOL {
                    let truth = call.eval_bool(&[], &ctx).map(|truth| truth.map_or(Datum::Null, Datum::Bool));
                    assert_eq!(format!("{truth:?}"), format!("{expected:?}"), "{call:?}");
                }
            }
        }
        computed
    }

    #[test]
    fn each_primitive_agrees_with_its_function() {
        let entries: Vec<_> = crate::all().iter().filter(|entry| Primitive::of(entry.id).is_some()).collect();
        assert!(entries.len() > 120, "{}", entries.len());
        for entry in entries {
            assert!(compare_with_function(entry, Collation::DEFAULT) > 0, "{}", entry.name);
        }
    }

    #[test]
    fn a_linguistic_collation_is_left_to_the_function() {
        let entry = crate::all().iter().find(|entry| entry.source == "text_lt").unwrap();
        assert_eq!(compare_with_function(entry, Collation::by_name("en-x-icu").unwrap()), 0);
    }

    #[test]
    fn an_intermediate_result_must_fit_its_type() {
        let int = |value| Expr::Const { value: Datum::Int4(value), ty: SqlType::INT4 };
        let sum = |value| call("int4pl", [int(value), int(1)]);
        let narrowed = |value| Expr::Cast {
            arg: Box::new(int(value)),
            method: CastMethod::Function,
            ty: SqlType::INT2,
            explicit: true,
        };
        for (fitting, overflowing) in [
            (call("int4gt", [sum(7), int(7)]), call("int4gt", [sum(i32::MAX), int(7)])),
            (call("int24gt", [narrowed(8), int(7)]), call("int24gt", [narrowed(1 << 15), int(7)])),
        ] {
            assert_eq!(NO_INPUTS.test(&fitting), Some(true));
            assert_eq!(overflowing.holds(&[], &EvalContext::detached()).unwrap_err().0.state.as_str(), "22003");
        }
    }
}
