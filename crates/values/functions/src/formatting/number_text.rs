//! Prepares the digits of a number for a template: rounded to its scale, and multiplied by its `V`.

use sqlstate::{SqlError, SqlResult};
use types::{EvalContext, Numeric};

use super::number_template::Template;
use super::roman;

/// A number ready to be laid out.
#[derive(Debug, Default)]
pub(super) struct NumberText {
    /// Without the sign, unless the template has an exponent, in which case this is the complete output.
    pub digits: String,
    /// `None` for Roman numerals, which have no sign.
    pub is_negative: Option<bool>,
    /// The number of unused digit positions before the point.
    pub padding: usize,
}

impl NumberText {
    fn whole(text: String) -> NumberText {
        NumberText { digits: text, ..NumberText::default() }
    }

    /// Fits a number to the template. If it has too many digits before the point, all digits become `#`.
    fn fit(text: &str, template: &Template<'_>) -> NumberText {
        let digits = text.strip_prefix('-').unwrap_or(text);
        let whole = digits.find('.').unwrap_or(digits.len());
        let is_negative = Some(digits.len() < text.len());
        match template.whole.checked_sub(whole) {
            Some(padding) => NumberText { digits: digits.to_owned(), is_negative, padding },
            None => {
                let digits = format!("{}.{}", "#".repeat(template.whole), "#".repeat(template.fraction));
                NumberText { digits, is_negative, padding: 0 }
            }
        }
    }

    /// `NaN` and infinities have no exponent.
    fn no_exponent(template: &Template<'_>) -> NumberText {
        NumberText::whole(format!(" {}.{}", "#".repeat(template.whole), "#".repeat(template.fraction + 4)))
    }
}

/// Widens the template by the digits of `V`, and gives the power of ten that these are.
fn shift(template: &mut Template<'_>) -> i32 {
    template.whole += template.shift;
    template.shift as i32
}

/// The fraction of an integer is all zeros.
fn integer(value: i64, template: &Template<'_>) -> NumberText {
    let mut text = value.to_string();
    if template.fraction > 0 {
        text = format!("{text}.{}", "0".repeat(template.fraction));
    }
    NumberText::fit(&text, template)
}

pub(super) fn int4(value: i32, template: &mut Template<'_>) -> SqlResult<NumberText> {
    if template.is_roman {
        return Ok(NumberText::whole(roman::numeral(value)));
    }
    if template.has_exponent {
        return Ok(NumberText::whole(with_exponent(value.into(), template.fraction)));
    }
    let product = 10_i32.checked_pow(shift(template) as u32).and_then(|factor| value.checked_mul(factor));
    Ok(integer(product.ok_or_else(|| out_of_range("integer"))?.into(), template))
}

pub(super) fn int8(value: i64, template: &mut Template<'_>) -> SqlResult<NumberText> {
    if template.is_roman {
        let value = i32::try_from(value).map_err(|_| out_of_range("integer"))?;
        return Ok(NumberText::whole(roman::numeral(value)));
    }
    if template.has_exponent {
        return numeric(&Numeric::from(value), template);
    }
    let product = 10_i64.checked_pow(shift(template) as u32).and_then(|factor| value.checked_mul(factor));
    Ok(integer(product.ok_or_else(|| out_of_range("bigint"))?, template))
}

fn out_of_range(type_name: &str) -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("{type_name} out of range"))
}

pub(super) fn numeric(value: &Numeric, template: &mut Template<'_>) -> SqlResult<NumberText> {
    if template.is_roman {
        return Ok(NumberText::whole(roman::numeral(value.round(0)?.to_i32()?)));
    }
    if template.has_exponent {
        if !value.is_finite() {
            return Ok(NumberText::no_exponent(template));
        }
        let exponent = value.decimal_weight().unwrap_or(0);
        let unit: Numeric = format!("1e{exponent}").parse()?;
        let significand = value.div_to_scale(&unit, template.fraction as i32, &EvalContext::detached())?;
        let space = if value.signum() < 0 { "" } else { " " };
        return Ok(NumberText::whole(format!("{space}{significand}e{}", exponent_text(exponent))));
    }
    let value = match shift(template) {
        0 => value.clone(),
        places => value.mul(&Numeric::from(10_i32).power(&Numeric::from(places), &EvalContext::detached())?)?,
    };
    Ok(NumberText::fit(&value.round(template.fraction as i32)?.to_string(), template))
}

/// At most 6 significant digits of a real are shown, and 15 of a double precision.
pub(super) fn float4(value: f32, template: &mut Template<'_>) -> NumberText {
    if template.is_roman || template.has_exponent {
        return float8(value.into(), template);
    }
    let factor = 10_f64.powf(shift(template).into()) as f32;
    float((value * factor).into(), 6, template)
}

pub(super) fn float8(value: f64, template: &mut Template<'_>) -> NumberText {
    if template.is_roman {
        return NumberText::whole(roman::numeral(value.round_ties_even() as i32));
    }
    if template.has_exponent {
        if !value.is_finite() {
            return NumberText::no_exponent(template);
        }
        return NumberText::whole(with_exponent(value, template.fraction));
    }
    let factor = 10_f64.powf(shift(template).into());
    float(value * factor, 15, template)
}

fn float(value: f64, digits_max: usize, template: &mut Template<'_>) -> NumberText {
    let shown = |places: usize| match value {
        value if value.is_nan() => "NaN".to_owned(),
        value if value.is_infinite() => if value > 0.0 { "Infinity" } else { "-Infinity" }.to_owned(),
        value => format!("{value:.places$}"),
    };
    let whole = shown(0).trim_start_matches('-').len();
    template.fraction = template.fraction.min(digits_max.saturating_sub(whole));
    NumberText::fit(&shown(template.fraction), template)
}

/// C's `%.{places}e` with a blank for a plus.
fn with_exponent(value: f64, places: usize) -> String {
    let text = format!("{value:.places$e}");
    let (significand, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let space = if significand.starts_with('-') { "" } else { " " };
    format!("{space}{significand}e{}", exponent_text(exponent.parse().unwrap_or(0)))
}

fn exponent_text(exponent: i32) -> String {
    format!("{}{:02}", if exponent < 0 { '-' } else { '+' }, exponent.abs())
}
