//! The extension vector: the types `vector` and `halfvec`.

use super::CustomType;
use crate::binary::Input;
use crate::convert::FromDatum;
use crate::error::invalid_syntax;
use crate::stored_parts::{tag, take_body, take_int};
use crate::{CustomValue, Datum, EvalContext, Oid, SqlType, simd};
use half::f16;
use sqlstate::{SqlError, SqlResult};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| matches!(ty, SqlType::VECTOR | SqlType::HALFVEC),
    parse: |text, ty, ctx| parse(text, Precision::of(ty), ctx).map(Datum::custom),
    receive: |input, ty, _| receive(input, Precision::of(ty)).map(Datum::custom),
    load: Some(|body, ty| {
        let mut input = Input(body);
        receive(&mut input, Precision::of(ty)).ok().filter(|_| input.0.is_empty()).map(Datum::custom)
    }),
    ordered: true,
};

const DIMENSIONS_MAX: usize = 16_000;

/// At least one element. All are finite, and exact in the precision.
#[derive(Clone, Debug)]
pub struct Vector(pub Vec<f32>, pub Precision);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    Single,
    Half,
}

impl Precision {
    fn of(ty: SqlType) -> Precision {
        if ty.oid == SqlType::HALFVEC.oid { Precision::Half } else { Precision::Single }
    }

    fn type_name(self) -> &'static str {
        if self == Precision::Half { "halfvec" } else { "vector" }
    }

    /// Replaces `out` by the elements of the binary form.
    fn decode(self, bytes: &[u8], out: &mut Vec<f32>) {
        out.resize(bytes.len() / self.bytes(), 0.0);
        let out = &mut out[..];
        simd::accelerated(
            #[inline(always)]
            || match self {
                Precision::Single => {
                    for (out, bytes) in out.iter_mut().zip(bytes.as_chunks::<4>().0) {
                        *out = f32::from_be_bytes(*bytes);
                    }
                }
                Precision::Half => {
                    for (out, bytes) in out.iter_mut().zip(bytes.as_chunks::<2>().0) {
                        *out = widen(u16::from_be_bytes(*bytes));
                    }
                }
            },
        );
    }

    fn bytes(self) -> usize {
        if self == Precision::Half { 2 } else { 4 }
    }
}

/// Converts from half precision without branches, so that a loop is vectorised. The factor 2¹¹² corrects the exponent's bias.
#[inline(always)]
fn widen(half: u16) -> f32 {
    let (sign, magnitude) = (u32::from(half & 0x8000) << 16, u32::from(half & 0x7fff) << 13);
    let non_finite = if half & 0x7c00 == 0x7c00 { 0x7f80_0000 } else { 0 };
    f32::from_bits(sign | magnitude | non_finite) * f32::from_bits((127 + 112) << 23)
}

/// Replaces `out` by the elements of a vector in its stored encoding. `None` for NULL.
pub fn read_stored(value: &[u8], out: &mut Vec<f32>) -> Option<()> {
    let mut input = value.strip_prefix(&[tag::CUSTOM])?;
    let ty = Oid::from_stored(u32::try_from(take_int(&mut input).ok()?).ok()?);
    Precision::of(ty.into()).decode(take_body(&mut input).ok()?.get(4..)?, out);
    Some(())
}

pub fn data_error(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::DATA_EXCEPTION, message)
}

impl Vector {
    /// Rounds the values to the precision.
    pub fn new(mut values: Vec<f32>, precision: Precision) -> SqlResult<Vector> {
        if precision == Precision::Half {
            for value in &mut values {
                let rounded = f16::from_f32(*value).to_f32();
                if rounded.is_infinite() && value.is_finite() {
                    let message = format!("\"{value}\" is out of range for type halfvec");
                    return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message));
                }
                *value = rounded;
            }
        }
        Vector::of_rounded(values, precision)
    }

    fn of_rounded(values: Vec<f32>, precision: Precision) -> SqlResult<Vector> {
        let name = precision.type_name();
        // Unlike a search, a loop without an exit is vectorised.
        let are_finite = values.iter().fold(true, |all, value| all & value.is_finite());
        let invalid = if are_finite { None } else { values.iter().find(|value| !value.is_finite()) };
        match invalid {
            Some(value) if value.is_nan() => Err(data_error(format!("NaN not allowed in {name}"))),
            Some(_) => Err(data_error(format!("infinite value not allowed in {name}"))),
            None if values.is_empty() => Err(data_error(format!("{name} must have at least 1 dimension"))),
            None if values.len() > DIMENSIONS_MAX => {
                let message = format!("{name} cannot have more than {DIMENSIONS_MAX} dimensions");
                Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
            }
            None => Ok(Vector(values, precision)),
        }
    }

    fn check_dimensions(&self, other: &Vector) -> SqlResult<()> {
        if self.0.len() != other.0.len() {
            let name = self.1.type_name();
            return Err(data_error(format!("different {name} dimensions {} and {}", self.0.len(), other.0.len())));
        }
        Ok(())
    }

    /// The sums of `N` terms over the pairs of elements, in one pass.
    ///
    /// The terms are added in their order. Indexes and generated columns store the results, so the rounding must not change.
    #[inline]
    pub fn sums_with<const N: usize>(
        &self,
        other: &Vector,
        terms: impl Fn(f32, f32) -> [f32; N],
    ) -> SqlResult<[f64; N]> {
        self.check_dimensions(other)?;
        let mut sums = [-0.0_f32; N];
        for (a, b) in self.0.iter().zip(&other.0) {
            sums.iter_mut().zip(terms(*a, *b)).for_each(|(sum, term)| *sum += term);
        }
        Ok(sums.map(f64::from))
    }

    pub fn sum_with(&self, other: &Vector, term: impl Fn(f32, f32) -> f32) -> SqlResult<f64> {
        Ok(self.sums_with(other, |a, b| [term(a, b)])?[0])
    }

    pub fn dot(&self, other: &Vector) -> SqlResult<f64> {
        self.sum_with(other, |a, b| a * b)
    }

    pub fn combine(&self, other: &Vector, operation: impl Fn(f32, f32) -> f32) -> SqlResult<Vector> {
        self.check_dimensions(other)?;
        Vector::new(self.0.iter().zip(&other.0).map(|(a, b)| operation(*a, *b)).collect(), self.1)
            .map_err(|_| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"))
    }

    /// The product of each pair of elements. It fails if one is too small for the precision.
    pub fn product(&self, other: &Vector) -> SqlResult<Vector> {
        let product = self.combine(other, |a, b| a * b)?;
        if self.0.iter().zip(&other.0).zip(&product.0).any(|((a, b), it)| *it == 0.0 && *a != 0.0 && *b != 0.0) {
            return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: underflow"));
        }
        Ok(product)
    }

    pub fn norm(&self) -> f64 {
        self.0.iter().map(|value| f64::from(*value).powi(2)).sum::<f64>().sqrt()
    }

    pub fn divided(&self, divisor: f64) -> SqlResult<Vector> {
        Vector::new(self.0.iter().map(|value| (f64::from(*value) / divisor) as f32).collect(), self.1)
    }
}

fn parse(text: &str, precision: Precision, ctx: &EvalContext<'_>) -> SqlResult<Vector> {
    let list = text.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let list = list.ok_or_else(|| invalid_syntax(precision.type_name(), text))?;
    let number = |item: &str| match Datum::parse(item, SqlType::FLOAT4, ctx) {
        Ok(number) => f32::from_datum(&number),
        Err(error) if error.state() != sqlstate::NUMERIC_VALUE_OUT_OF_RANGE => {
            Err(invalid_syntax(precision.type_name(), text))
        }
        // Unlike `real`, pgvector rounds a tiny number to zero.
        Err(error) => item.trim().parse::<f32>().ok().filter(|number| *number == 0.0).ok_or(error),
    };
    Vector::new(list.split(',').filter(|_| !list.trim().is_empty()).map(number).collect::<SqlResult<_>>()?, precision)
}

fn receive(input: &mut Input<'_>, precision: Precision) -> SqlResult<Vector> {
    let (count, _reserved) = (input.u16()?, input.u16()?);
    let mut values = Vec::new();
    precision.decode(input.bytes(precision.bytes() * usize::from(count))?, &mut values);
    Vector::of_rounded(values, precision)
}

impl CustomValue for Vector {
    fn ty(&self) -> SqlType {
        if self.1 == Precision::Half { SqlType::HALFVEC } else { SqlType::VECTOR }
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        for (index, value) in self.0.iter().enumerate() {
            out.push(if index == 0 { '[' } else { ',' });
            // The default settings give the shortest exact form, whatever extra_float_digits is.
            Datum::Float4(*value).to_text(SqlType::FLOAT4, &EvalContext::detached(), out)?;
        }
        out.push(']');
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend([(self.0.len() as u16).to_be_bytes(), [0, 0]].concat());
        match self.1 {
            Precision::Single => out.extend(self.0.iter().flat_map(|value| value.to_be_bytes())),
            Precision::Half => out.extend(self.0.iter().flat_map(|value| f16::from_f32(*value).to_be_bytes())),
        }
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|value| keyspace::encoding::put_f64(out, f64::from(*value)));
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Vector>() + size_of_val(&self.0[..])
    }

    fn coerce(&self, to: SqlType, _: bool) -> SqlResult<Option<Datum>> {
        match usize::try_from(to.typmod) {
            Ok(expected) if expected != self.0.len() => {
                Err(data_error(format!("expected {expected} dimensions, not {}", self.0.len())))
            }
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_half_precision_number_is_widened_exactly() {
        for bits in 0..=u16::MAX {
            let (found, expected) = (widen(bits), f16::from_bits(bits).to_f32());
            assert!(found.to_bits() == expected.to_bits() || found.is_nan() && expected.is_nan(), "{bits:#x}");
        }
    }
}
