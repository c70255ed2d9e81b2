//! The PL/pgSQL interpreter, after PostgreSQL's `pl_exec.c`.
//!
//! A [`Program`] is a parsed function with its prepared statements, shared by all calls in a session. Each call has
//! an [`Interpreter`] that walks the syntax tree. The interpreter runs SQL through a [`Runtime`], except for simple
//! expressions, which it evaluates directly.

mod assign;
mod call_stack;
mod control;
mod convert;
mod cursor;
mod direct;
mod exception;
mod expression;
mod extra_checks;
mod frame;
mod integer;
mod program;
mod query;
mod raise;
mod result;
mod runtime;
mod stack;

use std::sync::Arc;

use catalog::{SqlError, SqlResult};
use expr::{Datum, SqlType};

pub use self::call_stack::CallStack;
use self::call_stack::Position;
use self::control::Flow;
use self::convert::Evaluator;
use self::cursor::LoopCursor;
use self::exception::HandledError;
use self::expression::CheckedExpression;
pub use self::extra_checks::check_shadowing;
use self::frame::Frame;
pub use self::program::Program;
use self::query::RunningQuery;
use self::result::ResultRows;
pub use self::result::{ResultKind, ResultSpec};
pub use self::runtime::{Parameters, Rows, Runtime};
pub use self::stack::GrowStack;

/// A value with its type. The type of a `record` names its columns.
#[derive(Clone, Debug)]
pub struct Value {
    pub datum: Datum,
    pub ty: SqlType,
}

/// The state of one call.
struct Interpreter<'a, R: Runtime> {
    runtime: &'a R,
    program: &'a Program<R>,
    result: &'a ResultSpec,
    frame: Frame,
    evaluator: Evaluator<'a, R>,
    /// By fragment.
    expressions: Vec<CheckedExpression>,
    /// The parameters of the simple expression being evaluated. A field only to reuse the allocation.
    params: Vec<Datum>,
    position: Position,
    /// Counts the iterations of all loops.
    iterations: u32,
    /// The queries of the enclosing FOR loops, innermost last.
    loop_queries: Vec<RunningQuery<R>>,
    /// The cursors of the enclosing FOR loops, innermost last.
    loop_cursors: Vec<LoopCursor>,
    /// The error whose handler is running.
    handled_error: Option<HandledError>,
    /// `ROW_COUNT`
    row_count: u64,
    returned: ResultRows,
}

/// Runs a function. `arguments` has the declared type and the value of each variable of its header.
///
/// Returns the rows of a set-returning function, or else exactly one value.
pub async fn run<R: Runtime>(
    runtime: &R,
    program: &Program<R>,
    arguments: Vec<Value>,
    result: &ResultSpec,
) -> SqlResult<Vec<Datum>> {
    let mut evaluator = Evaluator::new(runtime);
    let frame = Frame::new(program, arguments, runtime, &mut evaluator)?;
    let mut interpreter = Interpreter {
        runtime,
        program,
        result,
        frame,
        evaluator,
        expressions: vec![CheckedExpression::default(); program.function().fragments.len()],
        params: Vec::new(),
        position: Position::ENTRY,
        iterations: 0,
        loop_queries: Vec::new(),
        loop_cursors: Vec::new(),
        handled_error: None,
        row_count: 0,
        returned: ResultRows::default(),
    };
    let outcome = interpreter.run_body().await;
    outcome.map_err(|error| interpreter.with_position(error))
}

impl<R: Runtime> Interpreter<'_, R> {
    async fn run_body(&mut self) -> SqlResult<Vec<Datum>> {
        let body = std::slice::from_ref(&self.program.function().body);
        let value = match self.statements(body).await? {
            Flow::Return(value) => value,
            _ => None,
        };
        self.finish(value).await
    }

    /// Adds the CONTEXT line of this call.
    fn with_position(&self, error: SqlError) -> SqlError {
        error.in_context(self.position.describe(self.program.source()))
    }

    /// Discards what was derived from the catalog and the settings, which a statement may change.
    fn invalidate(&mut self) {
        self.evaluator.invalidate();
        self.frame.invalidate();
    }

    fn source(&self) -> &Arc<program::Source> {
        self.program.source()
    }
}
