//! The rows that a table function reads and returns, as text.

use std::sync::Arc;

use env::BoxFuture;
use executor::{BATCH_ROWS, Context, ReturnedRows, RoutineResult};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row, RowType, SqlType, Volatility};

use crate::statement::{Execution, Prepared, StatementContext};

pub type TextRow = Vec<Option<String>>;

/// A running read-only query.
pub struct Source<'c> {
    ctx: &'c Context,
    execution: Execution,
    pub types: Vec<SqlType>,
    batch: std::vec::IntoIter<Row>,
}

pub struct Output<'c> {
    ctx: &'c Context,
    pub types: Vec<SqlType>,
    row_type: RowType,
    rows: ReturnedRows,
}

impl<'c> Source<'c> {
    pub fn start(cx: &'c StatementContext, ctx: &'c Context, query: &'c str) -> BoxFuture<'c, SqlResult<Source<'c>>> {
        Box::pin(async move {
            let not_one = |_| SqlError::invalid_parameter("the source must be a single query");
            let [parsed] = <[_; 1]>::try_from(syntax::parse(query)?).map_err(not_one)?;
            let prepared = Arc::new(Prepared::new(query.into(), parsed.statement, Vec::new()));
            let execution = cx.nested(Volatility::Stable)?.start(&prepared, &[]).await?;
            let types = execution.fields().unwrap_or_default().iter().map(|field| field.ty).collect();
            Ok(Source { ctx, execution, types, batch: Vec::new().into_iter() })
        })
    }

    pub async fn next(&mut self) -> SqlResult<Option<TextRow>> {
        if self.batch.len() == 0 {
            self.batch = self.execution.next(BATCH_ROWS).await?.unwrap_or_default().into_iter();
        }
        let eval = self.ctx.eval();
        let print =
            |(value, ty): (&Datum, &SqlType)| (!value.is_null()).then(|| value.text_form(*ty, &eval)).transpose();
        self.batch.next().map(|row| row.iter().zip(&self.types).map(print).collect()).transpose()
    }
}

impl<'c> Output<'c> {
    pub fn new(ctx: &'c Context, ty: SqlType) -> SqlResult<Output<'c>> {
        let Some(columns) = ty.record_columns() else {
            let message = "function returning record called in context that cannot accept type record";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        };
        let types: Vec<SqlType> = columns.iter().map(|(_, ty)| *ty).collect();
        Ok(Output { ctx, row_type: RowType::new(ty, types.iter().copied()), types, rows: ReturnedRows::default() })
    }

    /// Missing columns are NULL.
    pub fn push(&mut self, mut row: TextRow) -> SqlResult<()> {
        row.resize(self.types.len(), None);
        let eval = self.ctx.eval();
        let read = |(text, ty): (Option<String>, &SqlType)| {
            text.map_or(Ok(Datum::Null), |text| Datum::parse(&text, *ty, &eval))
        };
        let fields = row.into_iter().zip(&self.types).map(read).collect::<SqlResult<_>>()?;
        self.rows.push(self.ctx, Datum::record(self.row_type.clone(), fields))
    }

    pub fn finish(self) -> RoutineResult {
        RoutineResult::Set(Box::new(self.rows))
    }
}

pub fn wrong_result(detail: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::DATATYPE_MISMATCH, "invalid return type").with_detail(detail.into())
}
