//! The syntax tree of a PL/pgSQL function.

use super::{Namespace, ScopeId};
use crate::ast::{At, FetchDirection, Name, TypeName};

/// An index into [`Function::variables`].
pub type VariableId = usize;

/// An index into [`Function::fragments`].
pub type FragmentId = usize;

/// Precedes an expression to make it a statement.
pub const EXPRESSION_PREFIX: &str = "SELECT ";

#[derive(Clone, Debug)]
pub struct Function {
    pub variables: Vec<Variable>,
    pub fragments: Vec<Fragment>,
    pub namespace: Namespace,
    /// `FOUND`, which follows the variables of the header.
    pub found: VariableId,
    /// The declarations that hide an outer one.
    pub shadowing: Vec<Name>,
    pub options: Options,
    /// A [`StatementKind::Block`].
    pub body: Statement,
}

/// The `#` directives before the first block.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub variable_conflict: Option<VariableConflict>,
    pub print_strict_params: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VariableConflict {
    Error,
    UseVariable,
    UseColumn,
}

/// Embedded SQL.
#[derive(Clone, Debug)]
pub struct Fragment {
    /// A complete statement. An expression has [`EXPRESSION_PREFIX`], and an INTO clause is replaced by spaces.
    pub sql: String,
    pub kind: FragmentKind,
    pub scope: ScopeId,
    /// The variables whose names occur in the text. A name may turn out to mean something else, such as a column.
    pub variables: Vec<VariableId>,
    /// The offset of [`Fragment::text`] in the function's source.
    pub at: At,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FragmentKind {
    Expression,
    Statement,
}

impl Fragment {
    /// The text that error messages quote.
    pub fn text(&self) -> &str {
        match self.kind {
            FragmentKind::Expression => &self.sql[EXPRESSION_PREFIX.len()..],
            FragmentKind::Statement => &self.sql,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Variable {
    pub name: String,
    pub ty: VariableType,
    pub collation: Option<Vec<Name>>,
    pub is_constant: bool,
    pub not_null: bool,
    pub default: Option<FragmentId>,
    pub cursor: Option<BoundCursor>,
    pub line: u32,
}

#[derive(Clone, Debug)]
pub enum VariableType {
    /// Declared by [`super::Header`], or `FOUND`.
    Predeclared,
    /// Includes `table.column%TYPE`.
    Named(TypeName),
    /// `variable%TYPE` or `variable.field%TYPE`.
    Like(VariableId, Option<String>),
    /// `table%ROWTYPE`
    RowOf(Vec<Name>),
    /// `…%TYPE[]` or `…%ROWTYPE[]`
    ArrayOf(Box<VariableType>),
    /// The operand of CASE, which takes the type of its value.
    Inferred,
}

impl VariableType {
    pub fn without_brackets(&self) -> &VariableType {
        if let VariableType::ArrayOf(element) = self { element } else { self }
    }
}

/// `name CURSOR (arguments) FOR query`
#[derive(Clone, Debug)]
pub struct BoundCursor {
    pub scroll: Option<bool>,
    pub arguments: Vec<VariableId>,
    pub query: FragmentId,
}

#[derive(Clone, Debug)]
pub struct Statement {
    pub kind: StatementKind,
    pub line: u32,
}

#[derive(Clone, Debug)]
pub enum StatementKind {
    Block(Block),
    Assign(Assignment),
    If {
        branches: Vec<Branch>,
        otherwise: Vec<Statement>,
    },
    /// The conditions of a simple CASE compare the variable that holds `operand`.
    Case {
        operand: Option<(VariableId, FragmentId)>,
        branches: Vec<Branch>,
        otherwise: Option<Vec<Statement>>,
    },
    Loop(Loop),
    /// `target` is the label of a loop or block.
    Exit {
        target: ScopeId,
        condition: Option<FragmentId>,
    },
    Continue {
        target: ScopeId,
        condition: Option<FragmentId>,
    },
    Return(Option<FragmentId>),
    ReturnNext(Option<FragmentId>),
    ReturnQuery(Query),
    Raise(Raise),
    Assert {
        condition: FragmentId,
        message: Option<FragmentId>,
    },
    /// An SQL statement, or EXECUTE.
    Sql {
        query: Query,
        into: Option<IntoClause>,
    },
    Perform(FragmentId),
    /// CALL or DO.
    Call {
        statement: FragmentId,
        is_do: bool,
    },
    GetDiagnostics {
        is_stacked: bool,
        items: Vec<(Target, DiagnosticsItem)>,
    },
    Open {
        cursor: VariableId,
        source: CursorSource,
    },
    /// MOVE has no targets.
    Fetch {
        cursor: VariableId,
        direction: Direction,
        targets: Vec<Target>,
    },
    Close(VariableId),
    EndTransaction {
        commit: bool,
        chain: bool,
    },
}

#[derive(Clone, Debug)]
pub struct Block {
    pub label: ScopeId,
    /// Initialised in this order each time the block is entered.
    pub variables: Vec<VariableId>,
    pub body: Vec<Statement>,
    pub exceptions: Option<Exceptions>,
}

#[derive(Clone, Debug)]
pub struct Exceptions {
    pub sqlstate: VariableId,
    pub sqlerrm: VariableId,
    pub handlers: Vec<Handler>,
}

#[derive(Clone, Debug)]
pub struct Handler {
    pub conditions: Vec<Condition>,
    pub body: Vec<Statement>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    Others,
    /// A code that ends in `000` matches its whole class.
    State(String),
}

/// A variable, or a field of one, that receives a value.
#[derive(Clone, Debug)]
pub struct Target {
    pub variable: VariableId,
    pub field: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Assignment {
    pub variable: VariableId,
    /// The part of the variable that is replaced. Empty for all of it.
    pub path: Vec<PathStep>,
    pub value: FragmentId,
}

#[derive(Clone, Debug)]
pub enum PathStep {
    Field(String),
    /// Consecutive subscripts, one per dimension.
    Subscripts(Vec<Subscript>),
}

#[derive(Clone, Copy, Debug)]
pub enum Subscript {
    Index(FragmentId),
    Slice(Option<FragmentId>, Option<FragmentId>),
}

#[derive(Clone, Debug)]
pub struct IntoClause {
    pub strict: bool,
    pub targets: Vec<Target>,
}

#[derive(Clone, Debug)]
pub struct Branch {
    pub condition: FragmentId,
    pub body: Vec<Statement>,
}

#[derive(Clone, Debug)]
pub struct Loop {
    pub label: ScopeId,
    pub kind: LoopKind,
    pub body: Vec<Statement>,
}

#[derive(Clone, Debug)]
pub enum LoopKind {
    Forever,
    While(FragmentId),
    Integer(IntegerRange),
    Query {
        targets: Vec<Target>,
        query: Query,
    },
    /// Over a bound cursor, with its arguments in the order of their declaration.
    Cursor {
        record: VariableId,
        cursor: VariableId,
        arguments: Vec<FragmentId>,
    },
    Array {
        targets: Vec<Target>,
        slice: usize,
        array: FragmentId,
    },
}

#[derive(Clone, Debug)]
pub struct IntegerRange {
    pub variable: VariableId,
    pub first: FragmentId,
    pub last: FragmentId,
    pub step: Option<FragmentId>,
    pub reverse: bool,
}

#[derive(Clone, Debug)]
pub enum Query {
    Static(FragmentId),
    /// `EXECUTE text USING arguments`
    Dynamic {
        text: FragmentId,
        arguments: Vec<FragmentId>,
    },
}

#[derive(Clone, Debug)]
pub enum CursorSource {
    /// The arguments of a bound cursor, in the order of their declaration.
    Bound(Vec<FragmentId>),
    Query {
        scroll: Option<bool>,
        query: Query,
    },
}

/// The direction of FETCH or MOVE.
#[derive(Clone, Copy, Debug)]
pub enum Direction {
    Fixed(FetchDirection),
    Counted(fn(i64) -> FetchDirection, FragmentId),
}

/// RAISE. With no condition, message or option it raises the error that is being handled again.
#[derive(Clone, Debug)]
pub struct Raise {
    pub level: RaiseLevel,
    /// A valid condition name or SQLSTATE.
    pub condition: Option<String>,
    pub format: Option<String>,
    /// One for each `%` of `format`.
    pub arguments: Vec<FragmentId>,
    pub options: Vec<(RaiseOption, FragmentId)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaiseLevel {
    Debug,
    Log,
    Info,
    Notice,
    Warning,
    Exception,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaiseOption {
    Errcode,
    Message,
    Detail,
    Hint,
    Column,
    Constraint,
    Datatype,
    Table,
    Schema,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiagnosticsItem {
    RowCount,
    RoutineOid,
    Context,
    ExceptionContext,
    /// A field of the error that is being handled.
    Error(RaiseOption),
}

impl StatementKind {
    /// The name that an error's CONTEXT line uses.
    pub fn name(&self) -> &'static str {
        match self {
            StatementKind::Block(_) => "statement block",
            StatementKind::Assign(_) => "assignment",
            StatementKind::If { .. } => "IF",
            StatementKind::Case { .. } => "CASE",
            StatementKind::Loop(Loop { kind, .. }) => match kind {
                LoopKind::Forever => "LOOP",
                LoopKind::While(_) => "WHILE",
                LoopKind::Integer(_) => "FOR with integer loop variable",
                LoopKind::Query { query: Query::Static(_), .. } => "FOR over SELECT rows",
                LoopKind::Query { .. } => "FOR over EXECUTE statement",
                LoopKind::Cursor { .. } => "FOR over cursor",
                LoopKind::Array { .. } => "FOREACH over array",
            },
            StatementKind::Exit { .. } => "EXIT",
            StatementKind::Continue { .. } => "CONTINUE",
            StatementKind::Return(_) => "RETURN",
            StatementKind::ReturnNext(_) => "RETURN NEXT",
            StatementKind::ReturnQuery(_) => "RETURN QUERY",
            StatementKind::Raise(_) => "RAISE",
            StatementKind::Assert { .. } => "ASSERT",
            StatementKind::Sql { query: Query::Static(_), .. } => "SQL statement",
            StatementKind::Sql { .. } => "EXECUTE",
            StatementKind::Perform(_) => "PERFORM",
            StatementKind::Call { is_do: true, .. } => "DO",
            StatementKind::Call { .. } => "CALL",
            StatementKind::GetDiagnostics { is_stacked: true, .. } => "GET STACKED DIAGNOSTICS",
            StatementKind::GetDiagnostics { .. } => "GET DIAGNOSTICS",
            StatementKind::Open { .. } => "OPEN",
            StatementKind::Fetch { targets, .. } if targets.is_empty() => "MOVE",
            StatementKind::Fetch { .. } => "FETCH",
            StatementKind::Close(_) => "CLOSE",
            StatementKind::EndTransaction { commit: true, .. } => "COMMIT",
            StatementKind::EndTransaction { .. } => "ROLLBACK",
        }
    }
}
