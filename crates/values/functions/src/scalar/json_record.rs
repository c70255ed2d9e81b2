//! Row values from JSON objects: `json_populate_record`, `json_to_record` and their relatives.
//!
//! The result type of the call gives the columns. Each set-returning function yields one column, the row value.

use sqlstate::{SqlError, SqlResult};
use types::json::{Node, NodeKind, node_at, parse};
use types::{Datum, EvalContext, SqlType};

use super::nest_arrays;
use crate::native::{Call, Rows, SetTable, Table, column};

pub(super) const FUNCTIONS: &[Table] = &[&[
    ("json_populate_record", |call, args| one(call, args[0], args[1], "json_populate_record")),
    ("jsonb_populate_record", |call, args| one(call, args[0], args[1], "jsonb_populate_record")),
    ("jsonb_populate_record_valid", |call, args| {
        let (call, name) = (Call { result: call.arg_type(0), ..*call }, "jsonb_populate_record");
        row_type(&call, args[0], name)?;
        match one(&call, args[0], args[1], name) {
            Err(error) if !error.kind().is_invalid_input() => Err(error),
            outcome => Ok(Datum::Bool(outcome.is_ok())),
        }
    }),
    ("json_to_record", |call, args| one(call, &Datum::Null, args[0], "json_to_record")),
    ("jsonb_to_record", |call, args| one(call, &Datum::Null, args[0], "jsonb_to_record")),
]];

pub(crate) const SET_FUNCTIONS: SetTable = &[
    ("json_populate_recordset", |call, args| many(call, args[0], args[1], "json_populate_recordset")),
    ("jsonb_populate_recordset", |call, args| many(call, args[0], args[1], "jsonb_populate_recordset")),
    ("json_to_recordset", |call, args| many(call, &Datum::Null, args[0], "json_to_recordset")),
    ("jsonb_to_recordset", |call, args| many(call, &Datum::Null, args[0], "jsonb_to_recordset")),
];

fn one(call: &Call<'_>, base: &Datum, document: &Datum, name: &str) -> SqlResult<Datum> {
    let ty = row_type(call, base, name)?;
    if document.is_null() {
        return Ok(base.clone());
    }
    call.check_populated(row(&parse(&document.text_form(SqlType::JSON, call.ctx)?)?, base, ty, call.ctx)?)
}

fn many(call: &Call<'_>, base: &Datum, document: &Datum, name: &str) -> SqlResult<Rows> {
    let text = if document.is_null() { "[]".to_owned() } else { document.text_form(SqlType::JSON, call.ctx)? };
    let elements = match parse(&text)?.kind {
        NodeKind::Array(elements) => elements,
        _ if name.starts_with("jsonb") => {
            return Err(SqlError::invalid_parameter(format!("cannot call {name} on a non-array")));
        }
        NodeKind::Object(_) => return Err(SqlError::invalid_parameter(format!("cannot call {name} on an object"))),
        _ => return Err(SqlError::invalid_parameter(format!("cannot call {name} on a scalar"))),
    };
    let convert = |element: &Node<'_>| match element.kind {
        NodeKind::Object(_) => call.check_populated(row(element, base, row_type(call, base, name)?, call.ctx)?),
        _ => Err(SqlError::invalid_parameter(format!("argument of {name} must be an array of objects"))),
    };
    elements.iter().map(convert).collect::<SqlResult<_>>().map(column)
}

/// The type of the base row. If that does not name its columns, the result type, which a column definition list may give.
fn row_type(call: &Call<'_>, base: &Datum, name: &str) -> SqlResult<SqlType> {
    let given = call.ctx.actual_type(base, call.arg_type(0));
    let ty = if given.is_row() && given != SqlType::RECORD { given } else { call.result };
    match call.ctx.declared_columns(ty)? {
        Some(_) => Ok(ty),
        None if ty.is_row() => Err(unknown_row_type(name)),
        None => Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("first argument of {name} must be a row type"))),
    }
}

fn unknown_row_type(name: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("could not determine row type for result of {name}")).with_hint(
        "Provide a non-null record argument, or call the function in the FROM clause using a column definition list.",
    )
}

/// Fields that the object does not have keep the value that they have in `base`.
fn row(object: &Node<'_>, base: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let columns = ctx.declared_columns(ty)?.ok_or_else(|| unknown_row_type("populate_composite"))?;
    match object.kind {
        NodeKind::Object(_) => {}
        NodeKind::Array(_) => return Err(SqlError::invalid_parameter("cannot call populate_composite on an array")),
        _ => return Err(SqlError::invalid_parameter("cannot call populate_composite on a scalar")),
    }
    if let Datum::Record(base) = base {
        ctx.check_fields(base, ty)?;
    }
    let fields = columns.iter().enumerate().map(|(index, (name, ty))| {
        let old = if let Datum::Record(fields) = base { fields.get(index) } else { None }.unwrap_or(&Datum::Null);
        let erased = ctx.erase_domain(*ty).unwrap_or(*ty);
        ctx.check_domain(node_at(object, &[name]).map_or(Ok(old.clone()), |node| value(node, old, erased, ctx))?, *ty)
    });
    Ok(Datum::record(ctx.row_type(ty)?, fields.collect::<SqlResult<_>>()?))
}

pub(super) fn value(node: &Node<'_>, old: &Datum, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    match (&node.kind, ty.element()) {
        (NodeKind::Null, _) => Ok(Datum::Null),
        _ if matches!(ty.base(), SqlType::JSON | SqlType::JSONB) => Datum::parse(node.text, ty, ctx),
        (NodeKind::String(text), _) => Datum::parse(text, ty, ctx),
        (_, Some(element)) => array(node, element, ctx),
        _ if ty.is_row() => row(node, old, ty, ctx),
        _ => Datum::parse(node.text, ty, ctx),
    }
}

/// The first element decides whether there is a further dimension.
fn array(node: &Node<'_>, element: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let NodeKind::Array(nodes) = &node.kind else {
        return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "expected JSON array"));
    };
    if nodes.first().is_some_and(|first| matches!(first.kind, NodeKind::Array(_))) {
        let inner = nodes.iter().map(|node| array(node, element, ctx)).collect::<SqlResult<_>>()?;
        return nest_arrays(element.base(), inner).map_err(|_| {
            SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "malformed JSON array")
                .with_detail("Multidimensional arrays must have sub-arrays with matching dimensions.")
        });
    }
    Ok(Datum::array(
        element.base(),
        nodes.iter().map(|node| value(node, &Datum::Null, element, ctx)).collect::<SqlResult<_>>()?,
    ))
}
