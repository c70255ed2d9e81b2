//! Input and output of row values: `(1,"a b",)`.

use crate::binary::{Input, write_sized};
use crate::quoted::{self, is_blank};
use crate::size::check_length;
use crate::{Datum, EvalContext, Oid, RecordValue, RowType, SqlType};
use sqlstate::{SqlError, SqlResult};

/// The declared type of each field, which can be a domain. `None` for an anonymous record.
fn field_types(ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Option<Vec<SqlType>>> {
    Ok(ctx.declared_columns(ty)?.map(|columns| columns.iter().map(|(_, ty)| *ty).collect()))
}

pub(super) fn parse(text: &str, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let types = field_types(ty, ctx)?.ok_or_else(|| {
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "input of anonymous composite types is not implemented")
    })?;
    let malformed = |detail: &str| {
        SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("malformed record literal: \"{text}\""))
            .with_detail(detail)
    };
    let mut rest =
        text.trim_start_matches(is_blank).strip_prefix('(').ok_or_else(|| malformed("Missing left parenthesis."))?;
    let mut fields = Vec::with_capacity(types.len());
    for ty in types {
        if !fields.is_empty() {
            rest = rest.strip_prefix(',').ok_or_else(|| malformed("Too few columns."))?;
        }
        fields.push(
            match quoted::take_field(&mut rest, &[',', ')']).ok_or_else(|| malformed("Unexpected end of input."))? {
                Some(text) => Datum::parse(&text, ty, ctx)?,
                None => ctx.check_domain(Datum::Null, ty)?,
            },
        );
    }
    rest = rest.strip_prefix(')').ok_or_else(|| malformed("Too many columns."))?;
    if !rest.chars().all(is_blank) {
        return Err(malformed("Junk after right parenthesis."));
    }
    Ok(Datum::record(ctx.row_type(ty)?, fields))
}

pub(super) fn write(out: &mut String, fields: &RecordValue, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<()> {
    // This form has no names, so a value can still be written after its type was altered or dropped.
    let columns = ctx.columns_of(fields, ty).ok();
    out.push('(');
    for (position, field) in fields.iter().enumerate() {
        let ty = columns.as_ref().map_or_else(|| field.natural_type(), |columns| columns[position].1);
        if position > 0 {
            out.push(',');
        }
        if !field.is_null() {
            let text = field.text_form(ty, ctx)?;
            // Each level of nesting doubles the quotes.
            check_length(out.len() + text.len() + text.bytes().filter(|byte| matches!(byte, b'"' | b'\\')).count())?;
            quoted::write_field(out, &text, &['(', ')', ',']);
        }
    }
    out.push(')');
    Ok(())
}

pub(super) fn send(out: &mut Vec<u8>, fields: &RecordValue, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<()> {
    out.extend_from_slice(&(fields.len() as i32).to_be_bytes());
    let ty = if ty == SqlType::RECORD || ctx.check_fields(fields, ty).is_err() { fields.row_type.ty } else { ty };
    let declared = field_types(ty, ctx)?.filter(|types| types.len() == fields.len());
    for (position, field) in fields.iter().enumerate() {
        let ty = declared.as_ref().map_or_else(|| field.natural_type(), |types| types[position]);
        out.extend_from_slice(&ty.oid.0.to_be_bytes());
        write_sized(out, field, ctx.erase_domain(ty).unwrap_or(ty), ctx)?;
    }
    Ok(())
}

pub(super) fn receive(input: &mut Input<'_>, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let mismatch = |message: String| SqlError::new(sqlstate::DATATYPE_MISMATCH, message);
    let (declared, count) = (field_types(ty, ctx)?, input.count(8)?);
    if let Some(types) = declared.as_ref().filter(|types| types.len() != count) {
        return Err(mismatch(format!("wrong number of columns: {count}, expected {}", types.len())));
    }
    let mut columns = Vec::new();
    let field = |position: usize| {
        let given = SqlType::from(Oid::from_stored(input.i32()? as u32));
        let ty = declared.as_ref().map_or(given, |types| types[position]);
        // The OIDs of user-defined types differ between databases, so only built-in types must match.
        if given.oid != ty.oid && given.entry().is_some() && ty.entry().is_some() {
            let (given, expected) = (format!("{} ({given})", given.oid), format!("{} ({})", ty.oid, ty.base()));
            let column = position + 1;
            return Err(mismatch(format!(
                "binary data has type {given} instead of expected {expected} in record column {column}"
            )));
        }
        // A nested anonymous record would let the input choose the depth of recursion.
        if declared.is_none() && ty.element().unwrap_or(ty) == SqlType::RECORD {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "input of anonymous composite types is not implemented",
            ));
        }
        columns.push(ctx.erase_domain(ty).unwrap_or(ty));
        match input.sized(ty, ctx)? {
            Datum::Null => ctx.check_domain(Datum::Null, ty),
            value => Ok(value),
        }
    };
    let fields = (0..count).map(field).collect::<SqlResult<_>>()?;
    let row_type = if declared.is_some() { ctx.row_type(ty)? } else { RowType::new(ty, columns.into_iter()) };
    Ok(Datum::record(row_type, fields))
}
