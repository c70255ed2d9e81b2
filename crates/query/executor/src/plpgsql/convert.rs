//! Converts values between types by PL/pgSQL's rules, and evaluates the expressions that do so.

use std::sync::Arc;

use env::BoxFuture;
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Definitions, RecordColumns, Row, RowType, SqlType};

use super::Runtime;
use super::value::Value;
use super::value::not_assigned;
use crate::Context;

pub(super) struct Evaluator<'a, R> {
    runtime: &'a R,
    /// Created on first use after each statement.
    context: Option<Context>,
    /// By source and target type.
    conversions: Vec<((SqlType, SqlType), Arc<Expr>)>,
    /// The catalog in which `conversions` were bound.
    catalog: Option<Arc<catalog::Catalog>>,
}

impl<'a, R: Runtime> Evaluator<'a, R> {
    pub fn new(runtime: &'a R) -> Self {
        Evaluator { runtime, context: None, conversions: Vec::new(), catalog: None }
    }

    pub fn context(&mut self) -> SqlResult<&Context> {
        if self.context.is_none() {
            let context = self.runtime.evaluator()?;
            if !self.catalog.as_ref().is_some_and(|catalog| Arc::ptr_eq(catalog, &context.shared.catalog)) {
                self.conversions.clear();
                self.catalog = Some(context.shared.catalog.clone());
            }
            self.context = Some(context);
        }
        Ok(self.context.as_ref().expect("it was just created"))
    }

    /// False if a statement has run since the last use of the context.
    pub fn has_context(&self) -> bool {
        self.context.is_some()
    }

    pub fn definitions(&mut self) -> SqlResult<&dyn Definitions> {
        Ok(self.context()?.shared.host.environment().definitions())
    }

    pub fn invalidate(&mut self) {
        self.context = None;
    }

    /// The text form of a value, or `None` for NULL.
    pub fn text(&mut self, value: &Value) -> SqlResult<Option<String>> {
        let ctx = self.context()?.eval();
        (!value.datum.is_null()).then(|| value.datum.text_form(value.ty, &ctx)).transpose()
    }

    /// The value of a Boolean setting.
    pub fn is_on(&mut self, setting: &str, default: bool) -> SqlResult<bool> {
        let ctx = self.context()?.eval();
        let value = ctx.environment.setting(setting).map(|text| Datum::parse(&text, SqlType::BOOL, &ctx));
        Ok(if let Some(Ok(Datum::Bool(is_on))) = value { is_on } else { default })
    }

    /// Converts with an assignment cast, or else through the text form. Rows are converted field by field.
    pub async fn convert(&mut self, value: Value, to: SqlType) -> SqlResult<Datum> {
        if value.ty == to || value.ty.base() == to { Ok(value.datum) } else { self.convert_other(value, to).await }
    }

    fn convert_other(&mut self, mut value: Value, to: SqlType) -> BoxFuture<'_, SqlResult<Datum>> {
        Box::pin(async move {
            let base = self.definitions()?.erase_domain(to);
            if value.datum.is_null() {
                value.ty = base;
            } else if base.is_row() && value.ty.is_row() && value.ty != base {
                // The fields are converted from the types that they have, which may not be the expected ones.
                if let Datum::Record(row) = &value.datum
                    && !value.ty.is_composite()
                    && self.context()?.eval().check_fields(row, value.ty).is_err()
                {
                    value.ty = SqlType::RECORD;
                }
                let (columns, fields) = self.fields(&value)?;
                value = Value { datum: self.convert_row(&columns, fields, base).await?, ty: base };
            }
            if value.ty == to {
                return Ok(value.datum);
            }
            let conversion = self.conversion(value.ty, to)?;
            self.context()?.value(&conversion, &[value.datum]).await
        })
    }

    fn conversion(&mut self, from: SqlType, to: SqlType) -> SqlResult<Arc<Expr>> {
        if let Some((_, conversion)) = self.conversions.iter().find(|(types, _)| *types == (from, to)) {
            return Ok(conversion.clone());
        }
        let conversion = Arc::new(self.runtime.conversion(from, to)?);
        self.conversions.push(((from, to), conversion.clone()));
        Ok(conversion)
    }

    /// Makes a value of the row type `to`. Missing fields are NULL, and extra ones are ignored.
    pub async fn convert_row(&mut self, columns: &[(Arc<str>, SqlType)], row: Row, to: SqlType) -> SqlResult<Datum> {
        let Some(targets) = declared_columns(self.definitions()?, to) else {
            return Ok(Datum::record(self.row_type(SqlType::record_of(columns.iter().cloned()))?, row));
        };
        let mut values = row.into_iter().zip(columns).map(|(datum, column)| Value { datum, ty: column.1 });
        let mut fields = Vec::with_capacity(targets.len());
        for &(_, ty) in targets.iter() {
            fields.push(self.convert(values.next().unwrap_or(Value::NULL), ty).await?);
        }
        Ok(Datum::record(self.row_type(to)?, fields))
    }

    /// The type that a value of `ty`, a row type or a domain over one, carries.
    pub fn row_type(&mut self, ty: SqlType) -> SqlResult<RowType> {
        let ctx = self.context()?.eval();
        ctx.row_type(ctx.erase_domain(ty).unwrap_or(ty))
    }

    /// The columns and fields of a row value. A NULL row has NULL fields.
    pub fn fields(&mut self, value: &Value) -> SqlResult<(RecordColumns, Row)> {
        let current = self.context()?.eval().with_current_fields(&value.datum, value.ty)?;
        let datum = current.as_ref().unwrap_or(&value.datum);
        let (ty, fields) = match datum {
            Datum::Record(row) => (if value.ty == SqlType::RECORD { row.row_type.ty } else { value.ty }, row.to_vec()),
            _ => (value.ty, Vec::new()),
        };
        let anonymous = |(index, field): (usize, &Datum)| (format!("f{}", index + 1).into(), field.natural_type());
        let columns = self.definitions()?.columns(ty);
        let columns = columns.unwrap_or_else(|| fields.iter().enumerate().map(anonymous).collect());
        if let Datum::Record(row) = datum {
            self.context()?.eval().check_fields(row, ty)?;
        }
        let fields = fields.into_iter().chain(std::iter::repeat(Datum::Null)).take(columns.len()).collect();
        Ok((columns, fields))
    }
}

/// Like [`Definitions::columns`], but domains are not erased.
pub(super) fn declared_columns(definitions: &dyn Definitions, ty: SqlType) -> Option<RecordColumns> {
    if !ty.is_composite() {
        return ty.record_columns();
    }
    let definition = definitions.user_type(ty.oid)?;
    Some(definition.attributes().iter().map(|attribute| (attribute.name.clone(), attribute.ty)).collect())
}

pub(super) struct Field {
    pub index: usize,
    /// The number of fields in the row.
    pub width: usize,
    /// The declared type.
    pub ty: SqlType,
}

/// Looks up a field of the variable `record`, whose type is `ty`.
pub(super) fn field_of(definitions: &dyn Definitions, ty: SqlType, record: &str, field: &str) -> SqlResult<Field> {
    let columns = match declared_columns(definitions, definitions.erase_domain(ty)) {
        Some(columns) => columns,
        None if ty.is_row() => return Err(not_assigned(record)),
        None => {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("\"{record}.{field}\" is not a known variable")));
        }
    };
    let missing = || SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("record \"{record}\" has no field \"{field}\""));
    let index = columns.iter().position(|column| &*column.0 == field).ok_or_else(missing)?;
    Ok(Field { index, width: columns.len(), ty: columns[index].1 })
}
