//! What the interpreter needs from the statement runner.

use std::sync::Arc;

use catalog::Catalog;
use env::BoxFuture;
use functions::Expr;
use planner::bind::Variables;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{self, FetchDirection, Name};
use types::{Collation, Datum, Row, SqlType};

use super::{CallStack, RowShape};
use crate::{Context, PlanRef};

/// The source of a statement's parameters.
pub enum Parameters {
    Variables(Arc<dyn Variables + Send + Sync>),
    /// `$1`, `$2` … of EXECUTE.
    Numbered(Vec<SqlType>),
}

/// A variable, or a field of one, that receives an output of a procedure.
pub struct OutputSlot {
    /// The parameter slot of the variable.
    pub slot: usize,
    pub field: Option<String>,
}

/// Runs SQL on behalf of one call of a routine.
pub trait Runtime: Send + Sync {
    /// A prepared statement. It plans itself again when the catalog changes.
    type Statement: Clone + Send + Sync;
    type Rows: Rows;
    type SuspendedRows: Send;
    /// Dropping it closes the cursor.
    type PinnedCursor: Send;
    /// Dropping it keeps its changes.
    type Subtransaction: Send;

    /// A context for evaluating expressions under the current catalog and settings. It must be dropped before a
    /// statement starts or the transaction ends.
    fn evaluator(&self) -> SqlResult<Context>;

    fn catalog(&self) -> Arc<Catalog>;

    /// The value of a custom setting, such as `plpgsql.extra_errors`.
    fn custom_setting(&self, name: &str) -> Option<Arc<str>>;

    /// Resolves a type name or `table.column%TYPE`. A domain is not erased.
    fn resolve_type(&self, name: &ast::TypeName) -> SqlResult<SqlType>;

    /// Resolves `table%ROWTYPE`.
    fn resolve_row_type(&self, table: &[Name]) -> SqlResult<SqlType>;

    fn resolve_collation(&self, name: &[Name]) -> SqlResult<Collation>;

    /// An expression that converts column 0 from one type to another, as an assignment does.
    fn conversion(&self, from: SqlType, to: SqlType) -> SqlResult<Expr>;

    fn prepare(&self, source: Arc<str>, statement: ast::Statement, parameters: Parameters) -> Self::Statement;

    /// The expression of `SELECT expression`, if it can be evaluated without starting a statement.
    fn simple_expression(&self, statement: &Self::Statement) -> SqlResult<Option<PlanRef<Expr>>>;

    /// The expression of `SELECT expression` if it reads no table. It may call routines.
    fn expression(&self, statement: &Self::Statement) -> SqlResult<Option<PlanRef<Expr>>>;

    /// The first of the [`Rows::declarations`] of a statement, without starting it.
    fn declaration(&self, statement: &Self::Statement) -> SqlResult<Option<SqlType>>;

    /// The argument of each output parameter of a CALL.
    fn output_slots(&self, source: &str, call: &ast::Call, variables: &dyn Variables) -> SqlResult<Vec<OutputSlot>>;

    /// Starts a statement.
    fn start<'a>(&'a self, statement: &'a Self::Statement, params: &'a [Datum])
    -> BoxFuture<'a, SqlResult<Self::Rows>>;

    /// Whether the routine may end the transaction.
    fn may_commit(&self) -> bool;

    /// Whether computing the rows of a query takes no locks and calls nothing volatile.
    fn is_free_of_effects(&self, rows: &Self::Rows) -> bool;

    /// Sets the query of a FOR loop aside while the loop's body runs. If the body ends the transaction, even in a procedure
    /// that it calls, the remaining rows are computed first.
    fn suspend(&self, rows: Self::Rows) -> Self::SuspendedRows;

    fn resume(&self, suspended: Self::SuspendedRows) -> SqlResult<Self::Rows>;

    /// Makes the cursor of a FOR loop outlive a COMMIT or ROLLBACK in the loop's body.
    fn pin_cursor(&self, name: &str) -> Self::PinnedCursor;

    /// Opens a cursor of the session. Without a name it makes one up. Returns the name.
    fn open_cursor<'a>(
        &'a self,
        name: Option<Arc<str>>,
        statement: &'a Self::Statement,
        params: &'a [Datum],
        scroll: Option<bool>,
    ) -> BoxFuture<'a, SqlResult<Arc<str>>>;

    /// Returns the columns and the values of the rows that the cursor passes.
    fn fetch_cursor<'a>(
        &'a self,
        name: &'a str,
        direction: FetchDirection,
    ) -> BoxFuture<'a, SqlResult<(RowShape, Vec<Row>)>>;

    /// Returns the number of rows that a fetch would return.
    fn move_cursor<'a>(&'a self, name: &'a str, direction: FetchDirection) -> BoxFuture<'a, SqlResult<u64>>;

    fn close_cursor(&self, name: &str) -> SqlResult<()>;

    fn begin_subtransaction(&self) -> BoxFuture<'_, SqlResult<Self::Subtransaction>>;

    fn roll_back_subtransaction(&self, subtransaction: Self::Subtransaction) -> BoxFuture<'_, SqlResult<()>>;

    /// Precedes a block whose handler may catch a cancel request or a timeout.
    fn prepare_to_catch_cancellation(&self) -> SqlResult<()>;

    /// Reports that a handler has caught `error`. A cancel request or a timeout that raised it no longer ends the statement.
    fn resume_after(&self, error: &SqlError);

    /// Commits or rolls back, and begins the next transaction.
    fn end_transaction(&self, commit: bool, chain: bool) -> BoxFuture<'_, SqlResult<()>>;

    /// Fails if the session has no memory for another notice.
    fn notice(&self, notice: Notice) -> SqlResult<()>;

    fn call_stack(&self) -> &CallStack;
}

/// The result of a started statement.
pub trait Rows: Send {
    /// The name and type of each column. `None` if the statement returns no rows.
    fn columns(&self) -> Option<Vec<(Arc<str>, SqlType)>>;

    /// The domains of the columns. See [`planner::bind::Bound::declarations`].
    fn declarations(&self) -> &[Option<SqlType>];

    /// The table and the attribute number of a column whose values come straight from a table.
    fn origin(&self, column: usize) -> Option<(types::Oid, i16)>;

    /// Announces that settings may change after any row. `next` then returns fewer rows if their values depend on settings.
    fn expect_setting_changes(&mut self);

    fn next(&mut self, rows_max: usize) -> BoxFuture<'_, SqlResult<Option<Vec<Row>>>>;

    /// The number of rows returned or changed so far.
    fn count(&self) -> u64;
}
