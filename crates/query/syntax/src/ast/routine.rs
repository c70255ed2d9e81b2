//! Functions, procedures, aggregates, operators and casts.

use super::{At, DropBehavior, Name, ObjectKind, ObjectName, ObjectReference, SetVariable, SourceExpr, TypeName};

/// `CREATE FUNCTION` and `CREATE PROCEDURE`.
#[derive(Clone, Debug)]
pub struct CreateRoutine {
    pub name: ObjectName,
    pub or_replace: bool,
    pub is_procedure: bool,
    /// The columns of `RETURNS TABLE` come last, with [`ParameterMode::Table`].
    pub parameters: Vec<Parameter>,
    /// For `RETURNS TABLE`, `SETOF` the type of its only column, or `SETOF record`.
    pub returns: Option<TypeName>,
    pub language: Option<Name>,
    pub body: Option<RoutineBody>,
    /// No kind of option appears twice, except for settings.
    pub options: Vec<RoutineOption>,
}

#[derive(Clone, Debug)]
pub struct Parameter {
    /// `None` if no mode was written, which means IN.
    pub mode: Option<ParameterMode>,
    pub name: Option<Name>,
    pub ty: TypeName,
    pub default: Option<SourceExpr>,
    pub at: At,
}

impl Parameter {
    pub fn mode(&self) -> ParameterMode {
        self.mode.unwrap_or(ParameterMode::In)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterMode {
    In,
    Out,
    InOut,
    Variadic,
    Table,
}

impl ParameterMode {
    pub fn is_input(self) -> bool {
        matches!(self, ParameterMode::In | ParameterMode::InOut | ParameterMode::Variadic)
    }

    pub fn is_output(self) -> bool {
        matches!(self, ParameterMode::Out | ParameterMode::InOut | ParameterMode::Table)
    }
}

#[derive(Clone, Debug)]
pub enum RoutineBody {
    /// `AS 'definition'`
    Quoted(String),
    /// `AS 'file', 'symbol'`
    Linked { file: String, symbol: String },
    /// The source text of `RETURN expression` or `BEGIN ATOMIC … END`. See [`crate::standard_body_statements`].
    Standard(String),
}

#[derive(Clone, Debug)]
pub enum RoutineOption {
    Volatility(Volatility),
    Strict(bool),
    SecurityDefiner(bool),
    Leakproof(bool),
    /// `safe`, `restricted` or `unsafe`, not yet checked.
    Parallel(Name),
    Cost(f64),
    Rows(f64),
    Support(Vec<Name>),
    Window,
    Transform(Vec<TypeName>),
    /// `SET name …`, `RESET name` and `RESET ALL`.
    Set(SetVariable),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volatility {
    Immutable,
    Stable,
    Volatile,
}

/// The types that identify an object whose name may be overloaded.
#[derive(Clone, Debug)]
pub enum Signature {
    /// Of a function, procedure or aggregate. Empty for `aggregate(*)`.
    Parameters(Vec<Parameter>),
    /// Of an operator; `None` is `NONE`.
    Operands(Option<TypeName>, Option<TypeName>),
    Cast {
        source: TypeName,
        target: TypeName,
    },
}

/// `DROP FUNCTION`, `PROCEDURE`, `ROUTINE`, `AGGREGATE`, `OPERATOR` and `CAST`.
#[derive(Clone, Debug)]
pub struct DropRoutines {
    pub kind: ObjectKind,
    pub objects: Vec<ObjectReference>,
    pub if_exists: bool,
    pub behavior: DropBehavior,
}

/// `name [= value]` in the definition of an aggregate, operator, range type or collation.
#[derive(Clone, Debug)]
pub struct Definition {
    pub name: Name,
    pub value: Option<DefinitionValue>,
}

#[derive(Clone, Debug)]
pub enum DefinitionValue {
    /// A type, or any other qualified name (a function, an operator class, a word such as `true`).
    Name(TypeName),
    Operator(super::OperatorName),
    Text(String),
    /// As written, sign included.
    Number(String),
}

#[derive(Clone, Debug)]
pub struct CreateAggregate {
    pub name: ObjectName,
    pub or_replace: bool,
    /// `None` in the old syntax, which has `basetype` among the definitions. Empty for `(*)`.
    pub parameters: Option<Vec<Parameter>>,
    /// For an ordered-set aggregate, how many parameters precede `ORDER BY`.
    pub direct_count: Option<usize>,
    pub definitions: Vec<Definition>,
}

#[derive(Clone, Debug)]
pub struct CreateCast {
    pub source: TypeName,
    pub target: TypeName,
    pub method: CastMethod,
    pub context: CastContext,
}

#[derive(Clone, Debug)]
pub enum CastMethod {
    Function(Box<ObjectReference>),
    /// `WITHOUT FUNCTION`
    Binary,
    InOut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CastContext {
    Implicit,
    Assignment,
    Explicit,
}
