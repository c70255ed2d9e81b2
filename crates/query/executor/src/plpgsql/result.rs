//! The result of a call: RETURN, RETURN NEXT, RETURN QUERY and output parameters.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use syntax::plpgsql::ast::{FragmentId, Query, VariableId};
use types::{Datum, SqlType};

use super::call_stack::Position;
use super::convert::declared_columns;
use super::flow::Flow;
use super::interpreter::Interpreter;
use super::query::ReadyStatement;
use super::result_spec::ResultKind;
use super::value::Value;
use super::{Rows, Runtime};
use crate::{BATCH_ROWS, RoutineResult};

impl<R: Runtime> Interpreter<'_, R> {
    pub(super) async fn return_value(&mut self, value: Option<FragmentId>) -> SqlResult<Flow> {
        let Some(value) = value else { return Ok(Flow::Return(None)) };
        let value = match self.row_variable(value) {
            Some(variable) => self.frame.get(variable),
            None => self.evaluate_for(value, self.result.ty).await?,
        };
        if !value.ty.is_row() && !value.datum.is_null() && self.returns_rows()? {
            return Err(not_composite());
        }
        Ok(Flow::Return(Some(value)))
    }

    /// The variable, if the expression is just the name of one that holds a row, as in `RETURN NEW`. It needs no plan.
    fn row_variable(&self, expression: FragmentId) -> Option<VariableId> {
        let function = self.program.function();
        let fragment = &function.fragments[expression];
        let [id] = fragment.variables[..] else { return None };
        let is_name = fragment.text().trim().eq_ignore_ascii_case(&function.variables[id].name);
        (is_name && self.frame.types()[id].is_composite()).then_some(id)
    }

    /// The result of the call, given the value of its RETURN statement.
    pub(super) async fn finish(&mut self, returned: Option<Value>) -> SqlResult<RoutineResult> {
        let is_trigger = self.result.kind == ResultKind::Trigger;
        self.position = match is_trigger {
            true => Position::during(0, "during function exit"),
            false => Position::during(0, "while casting return value to function's return type"),
        };
        let mismatch = match is_trigger {
            true => "returned row structure does not match the structure of the triggering table",
            false => "returned record type does not match expected record type",
        };
        Ok(RoutineResult::Value(Some(match returned {
            _ if self.result.kind == ResultKind::Set => {
                return Ok(RoutineResult::Set(self.returned.take().unwrap_or_default()));
            }
            Some(value) => self.convert_result(value, mismatch).await?,
            None if !self.result.outputs.is_empty() => self.outputs()?,
            None if self.result.ty == SqlType::VOID => Datum::text(""),
            None => {
                self.position = Position::during(0, "");
                let what = if is_trigger { "trigger procedure" } else { "function" };
                let message = format!("control reached end of {what} without RETURN");
                return Err(SqlError::new(sqlstate::FUNCTION_EXECUTED_NO_RETURN_STATEMENT, message));
            }
        })))
    }

    fn outputs(&mut self) -> SqlResult<Datum> {
        Ok(match self.result.outputs[..] {
            [only] if self.result.kind != ResultKind::Procedure => self.frame.get(only).datum,
            _ => Datum::record(
                self.evaluator.row_type(self.result.ty)?,
                self.frame.values(&self.result.outputs).collect(),
            ),
        })
    }

    fn returns_rows(&mut self) -> SqlResult<bool> {
        Ok(self.evaluator.definitions()?.erase_domain(self.result.ty).is_row())
    }

    async fn convert_result(&mut self, value: Value, mismatch: &str) -> SqlResult<Datum> {
        if value.ty != self.result.ty && !value.datum.is_null() && self.returns_rows()? {
            if !value.ty.is_row() {
                return Err(not_composite());
            }
            let keeps_composite = self.result.ty == SqlType::RECORD && value.ty.is_composite();
            if keeps_composite || self.result.is_polymorphic && self.result.ty.record_columns().is_some() {
                return Ok(value.datum);
            }
            let columns = self.evaluator.fields(&value)?.0;
            self.check_structure(&columns, mismatch)?;
        }
        self.evaluator.convert(value, self.result.ty).await
    }

    /// Checks that rows with these columns can be the result. Unlike an assignment, this allows no casts.
    fn check_structure(&mut self, columns: &[(Arc<str>, SqlType)], mismatch: &str) -> SqlResult<()> {
        let definitions = self.evaluator.definitions()?;
        let ty = definitions.erase_domain(self.result.ty);
        let expected: Vec<SqlType> = match definitions.columns(ty) {
            Some(expected) => expected.iter().map(|column| definitions.erase_domain(column.1)).collect(),
            None if ty.is_row() => return Ok(()),
            None => vec![ty],
        };
        let error = |detail: String| Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, mismatch).with_detail(detail));
        for (index, (&(_, found), expected)) in columns.iter().zip(&expected).enumerate() {
            if found.oid != expected.oid && found != SqlType::UNKNOWN {
                let [found, expected] = [found, *expected].map(|ty| definitions.format_type(ty.oid, Some(ty.typmod)));
                return error(format!(
                    "Returned type {found} does not match expected type {expected} in column {}.",
                    index + 1
                ));
            }
        }
        let (found, expected) = (columns.len(), expected.len());
        if found != expected {
            return error(format!(
                "Number of returned columns ({found}) does not match expected column count ({expected})."
            ));
        }
        Ok(())
    }

    pub(super) async fn return_next(&mut self, value: Option<FragmentId>) -> SqlResult<()> {
        let row = match value {
            Some(value) => {
                let value = self.evaluate_for(value, self.result.ty).await?;
                self.convert_result(value, "wrong record type supplied in RETURN NEXT").await?
            }
            None => self.outputs()?,
        };
        // As in PostgreSQL, a set has a row of NULLs in place of a NULL row.
        if row.is_null() && self.result.ty != SqlType::RECORD && self.returns_rows()? {
            let ty = self.evaluator.definitions()?.erase_domain(self.result.ty);
            let (_, fields) = self.evaluator.fields(&Value { datum: Datum::Null, ty })?;
            let row_type = self.evaluator.row_type(ty)?;
            return self.add_result_row(Datum::record(row_type, fields));
        }
        self.add_result_row(row)
    }

    pub(super) async fn return_query(&mut self, query: &Query) -> SqlResult<()> {
        let statements = self.statements_of(query).await?;
        if statements.is_empty() {
            return Err(returns_no_tuples());
        }
        let mut count = 0;
        for statement in statements {
            count += self.return_rows_of(statement).await?;
        }
        self.row_count = count;
        self.set_found(count > 0);
        Ok(())
    }

    /// Adds the rows of a statement to the result, and returns the row count.
    async fn return_rows_of(&mut self, statement: ReadyStatement<R>) -> SqlResult<u64> {
        let origin = statement.origin.clone();
        let mut query = self.start(statement).await?;
        let columns = query.rows.columns().ok_or_else(returns_no_tuples)?;
        let checked = self.check_structure(&columns, "structure of query does not match function result type");
        checked.map_err(|error| origin.attribute(self.source(), error))?;
        let (returns_rows, mut count) = (self.returns_rows()?, 0);
        let row_type = self.evaluator.row_type(match self.result.ty {
            SqlType::RECORD => SqlType::record_of(columns.iter().cloned()),
            declared => declared,
        })?;
        let narrowed = self.narrowed_columns(&columns, &query.rows)?;
        while let Some(rows) = self.next_rows(&mut query, BATCH_ROWS).await? {
            count += rows.len() as u64;
            for mut row in rows {
                for &(index, declared) in &narrowed {
                    // A NULL may come from an outer join, where it has the domain in spite of NOT NULL.
                    if !row[index].is_null() {
                        let value = Value { datum: std::mem::take(&mut row[index]), ty: columns[index].1 };
                        row[index] = self.evaluator.convert(value, declared).await?;
                    }
                }
                let row =
                    if returns_rows { Datum::record(row_type.clone(), row) } else { row.pop().unwrap_or_default() };
                self.add_result_row(row)?;
            }
        }
        Ok(count)
    }

    /// The position and declared type of each result column whose modifier or domain the query does not guarantee. The caller
    /// relies on both, and would store the values unchecked.
    fn narrowed_columns(
        &mut self,
        columns: &[(Arc<str>, SqlType)],
        rows: &R::Rows,
    ) -> SqlResult<Vec<(usize, SqlType)>> {
        let (catalog, definitions) = (self.runtime.catalog(), self.evaluator.definitions()?);
        let ty = definitions.erase_domain(self.result.ty);
        let declared: Vec<SqlType> = match declared_columns(definitions, ty) {
            _ if self.result.outputs.len() > 1 => {
                self.result.outputs.iter().map(|id| self.frame.declared(*id)).collect()
            }
            Some(declared) => declared.iter().map(|column| column.1).collect(),
            None if ty.is_row() => Vec::new(),
            None => vec![self.result.ty],
        };
        let stored_domain = |index: usize| {
            let (table, attnum) = rows.origin(index)?;
            catalog.table(table)?.visible_columns().find(|column| column.attnum == attnum)?.domain
        };
        let is_narrower = |&(index, declared): &(usize, SqlType)| match declared.element().unwrap_or(declared) {
            scalar if scalar.is_domain() => stored_domain(index) != Some(declared.oid),
            scalar => !scalar.is_row() && declared.typmod >= 0 && declared.typmod != columns[index].1.typmod,
        };
        Ok(declared.into_iter().enumerate().filter(is_narrower).collect())
    }

    fn add_result_row(&mut self, row: Datum) -> SqlResult<()> {
        self.returned.get_or_insert_default().push(self.evaluator.context()?, row)
    }
}

fn not_composite() -> SqlError {
    SqlError::new(
        sqlstate::DATATYPE_MISMATCH,
        "cannot return non-composite value from function returning composite type",
    )
}

fn returns_no_tuples() -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, "the query of RETURN QUERY does not return tuples")
}
