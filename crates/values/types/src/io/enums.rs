//! Input and output of enum values.

use crate::{Datum, EnumValue, EvalContext, SqlType};
use sqlstate::{SqlError, SqlResult};

pub(super) fn parse(text: &str, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let definition = ctx.user_type(ty)?;
    let label = definition.labels().iter().find(|label| label.label == text).ok_or_else(|| {
        let message = format!("invalid input value for enum {}: \"{text}\"", ctx.describe_type(ty));
        SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message)
    })?;
    Ok(label.value(ty.oid))
}

pub(super) fn write(out: &mut String, value: &EnumValue, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<()> {
    // The declared type comes first: a copied database gives its types new OIDs, but keeps the rows.
    let definition = ctx.user_type(if ty.is_enum() { ty } else { value.ty() })?;
    let labels = definition.labels();
    let position = labels.binary_search_by(|label| label.key[..].cmp(value.key())).map_err(|_| {
        let message = format!("invalid internal value for enum {}", definition.name);
        SqlError::new(sqlstate::INVALID_BINARY_REPRESENTATION, message)
    })?;
    out.push_str(&labels[position].label);
    Ok(())
}
