//! Turns the rows of a SQL function's last statement into its result: PostgreSQL's `check_sql_fn_retval`.

use std::sync::Arc;

use catalog::RoutineDescriptor;
use functions::Expr;
use functions::resolve::Resolver;
use planner::bind::{Environment, bind_conversion};
use planner::plan::Field;
use sqlstate::{SqlError, SqlResult};
use types::casts::CastContext;
use types::{Datum, Definitions, Row, RowType, SqlType};

use super::signature::{Signature, has_domain, is_procedure};
use crate::statement::StatementContext;

pub(super) struct ResultConversion {
    /// For each column, the cast to its declared type, if it needs one.
    casts: Vec<Option<Expr>>,
    /// Set if the result is a row of all columns, as opposed to the only column.
    row_type: Option<RowType>,
    /// Checks that row, if the result is a domain over it.
    row_check: Option<Expr>,
}

impl ResultConversion {
    /// Checks that a statement with these columns can produce the result of `signature`. `columns` is `None` if there is
    /// no statement, or if it returns no rows.
    pub fn new(
        routine: &RoutineDescriptor,
        columns: Option<&[SqlType]>,
        signature: &Signature,
        environment: Environment<'_>,
    ) -> SqlResult<ResultConversion> {
        let ty = signature.result;
        let definitions = environment.catalog.definitions(environment.path);
        let name = |ty: SqlType| definitions.describe_type(ty.oid);
        let mismatch = |detail: &str| {
            let message = format!("return type mismatch in function declared to return {}", name(ty));
            Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message).with_detail(detail))
        };
        let fits = |from: SqlType, to: SqlType| {
            Resolver::new(&definitions).can_coerce(from.oid, to.oid, CastContext::Assignment)
        };
        let cast = |from: SqlType, to: SqlType| {
            let is_same = from == to || from.base() == to || to.oid == SqlType::RECORD.oid;
            (!is_same).then(|| bind_conversion(from, to, environment)).transpose()
        };
        let base = definitions.erase_domain(ty);
        let columns = match columns {
            None => return mismatch("Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING."),
            Some(&[only]) if fits(only, ty) && !is_procedure(routine) => {
                return Ok(ResultConversion { casts: vec![cast(only, ty)?], row_type: None, row_check: None });
            }
            Some(&[only]) if !base.is_row() => return mismatch(&format!("Actual return type is {}.", name(only))),
            Some(_) if !base.is_row() => return mismatch("Final statement must return exactly one column."),
            Some(columns) => columns,
        };
        let fields = base.record_columns().unwrap_or_default();
        let row_type = Some(match definitions.user_type(base.oid) {
            Some(composite) => RowType::of_composite(composite),
            None => RowType::new(base, fields.iter().map(|(_, ty)| definitions.erase_domain(*ty))),
        });
        let Some(declared) = declared_columns(&signature.outputs(routine), base, &definitions) else {
            return Ok(ResultConversion { casts: Vec::new(), row_type, row_check: None });
        };
        let mut casts = Vec::new();
        for (index, (&from, &to)) in columns.iter().zip(declared.iter()).enumerate() {
            if !fits(from, to) {
                return mismatch(&format!(
                    "Final statement returns {} instead of {} at column {}.",
                    name(from),
                    name(to),
                    index + 1
                ));
            }
            casts.push(cast(from, to)?);
        }
        match columns.len().cmp(&declared.len()) {
            std::cmp::Ordering::Less => mismatch("Final statement returns too few columns."),
            std::cmp::Ordering::Equal => Ok(ResultConversion { casts, row_type, row_check: cast(base, ty)? }),
            std::cmp::Ordering::Greater => mismatch("Final statement returns too many columns."),
        }
    }

    /// Gives the rows of a function that returns plain `record` the columns of its last statement.
    pub fn with_fields(self: Arc<Self>, fields: &[Field]) -> Arc<ResultConversion> {
        if self.row_type.as_ref().is_none_or(|row_type| row_type.ty != SqlType::RECORD) {
            return self;
        }
        let ty = SqlType::record_of(fields.iter().map(|field| (field.name.as_str().into(), field.ty)));
        let row_type = Some(RowType::new(ty, fields.iter().map(|field| field.ty)));
        Arc::new(ResultConversion { casts: Vec::new(), row_type, row_check: None })
    }

    pub async fn apply(&self, cx: &StatementContext, mut row: Row) -> SqlResult<Datum> {
        for (value, cast) in row.iter_mut().zip(&self.casts) {
            if let Some(cast) = cast {
                *value = cx.evaluator()?.value(cast, std::slice::from_ref(value)).await?;
            }
        }
        let result = match &self.row_type {
            Some(row_type) => Datum::record(row_type.clone(), row),
            None => row.pop().unwrap_or_default(),
        };
        let Some(check) = &self.row_check else { return Ok(result) };
        cx.evaluator()?.value(check, &[result]).await
    }
}

/// The column types of a routine's row type `ty`, with their domains.
pub(super) fn declared_columns(
    outputs: &[SqlType],
    ty: SqlType,
    definitions: &dyn Definitions,
) -> Option<Vec<SqlType>> {
    if ty.is_composite() {
        return Some(definitions.user_type(ty.oid)?.attributes().iter().map(|attribute| attribute.ty).collect());
    }
    let mut outputs = outputs.iter().copied();
    let declared = |(_, base): &(_, SqlType)| outputs.next().filter(|ty| has_domain(*ty)).unwrap_or(*base);
    Some(ty.record_columns()?.iter().map(declared).collect())
}
