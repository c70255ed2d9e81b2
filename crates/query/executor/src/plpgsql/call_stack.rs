//! Where the active PL/pgSQL calls of a session are: the CONTEXT lines of errors, notices and GET DIAGNOSTICS.

use std::sync::Arc;

use env::sync::Mutex;
use sqlstate::SqlError;
use syntax::plpgsql::ast::{Fragment, FragmentId, FragmentKind, Statement};

use super::source::Source;

/// What a call is doing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// 0 outside the function's body.
    line: u32,
    /// Whether `activity` is the name of a statement.
    is_statement: bool,
    activity: &'static str,
}

impl Position {
    pub const ENTRY: Position = Position::during(0, "during function entry");

    pub const fn during(line: u32, activity: &'static str) -> Position {
        Position { line, is_statement: false, activity }
    }

    #[inline]
    pub fn at(statement: &Statement) -> Position {
        Position { line: statement.line, is_statement: true, activity: statement.kind.name() }
    }

    pub fn describe(&self, source: &Source) -> String {
        let line = if self.line == 0 { String::new() } else { format!(" line {}", self.line) };
        let at = if self.is_statement { "at " } else { "" };
        format!("PL/pgSQL function {}{line} {at}{}", source.signature, self.activity).trim_end().to_owned()
    }
}

/// The calls that are waiting for an SQL statement, outermost first. The running call is not among them.
#[derive(Default)]
pub struct CallStack {
    callers: Mutex<Vec<Caller>>,
}

struct Caller {
    source: Arc<Source>,
    position: Position,
    fragment: Option<FragmentId>,
}

/// Removes a caller from the stack when dropped.
pub(super) struct CallerGuard<'a>(&'a CallStack);

impl CallStack {
    pub(super) fn push(
        &self,
        source: &Arc<Source>,
        position: Position,
        fragment: Option<FragmentId>,
    ) -> CallerGuard<'_> {
        self.callers.lock().push(Caller { source: source.clone(), position, fragment });
        CallerGuard(self)
    }

    /// Appends the lines of all callers to `context`, innermost first.
    pub(super) fn describe(&self, mut context: String) -> String {
        for caller in self.callers.lock().iter().rev() {
            if let Some(id) = caller.fragment {
                let line = SqlText::of(&caller.source.function.fragments[id]).describe(&context);
                context.extend(["\n", &line]);
            }
            context.extend(["\n", &caller.position.describe(&caller.source)]);
        }
        context
    }
}

impl Drop for CallerGuard<'_> {
    fn drop(&mut self) {
        self.0.callers.lock().pop();
    }
}

/// A context quotes whole statements up to this size. Each level of a recursion copies it.
const CONTEXT_BYTES_MAX: usize = 128 << 10;

/// An SQL text as errors quote it.
#[derive(Clone, Copy)]
pub(super) struct SqlText<'a> {
    text: &'a str,
    kind: FragmentKind,
    /// The number of characters that precede `text` in the statement that was run.
    prefix: u32,
}

impl<'a> SqlText<'a> {
    pub fn of(fragment: &'a Fragment) -> SqlText<'a> {
        let text = fragment.text();
        SqlText { text, kind: fragment.kind, prefix: (fragment.sql.len() - text.len()) as u32 }
    }

    pub fn statement(text: &'a str) -> SqlText<'a> {
        SqlText { text, kind: FragmentKind::Statement, prefix: 0 }
    }

    /// The line that follows `context`.
    fn describe(&self, context: &str) -> String {
        let abridged = (context.len() + self.text.len() > CONTEXT_BYTES_MAX).then(|| syntax::abridge(self.text));
        let kind = if self.kind == FragmentKind::Expression { "expression" } else { "statement" };
        format!("SQL {kind} \"{}\"", abridged.as_deref().unwrap_or(self.text))
    }

    /// Attributes an error to this text: as its internal query if it has a position, and otherwise in its context.
    pub fn attribute(&self, mut error: SqlError) -> SqlError {
        let Some(position) = error.0.position.take() else {
            let line = self.describe(error.0.context.as_deref().unwrap_or_default());
            return error.in_context(line);
        };
        error.0.internal_query = Some(self.text.to_owned());
        error.0.internal_position = Some(position.saturating_sub(self.prefix).max(1));
        error
    }
}
