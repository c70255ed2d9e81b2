//! Functions and operators, built-in or user-defined, as overload resolution sees them.

use std::sync::Arc;

use types::operators::OperatorEntry;
use types::procs::{ArgMode, FunctionEntry, FunctionKind, Volatility};
use types::{FunctionId, Oid, SqlType};

use crate::{Expr, Routine};

/// One overload of a function, procedure, aggregate or window function.
#[derive(Clone, Debug)]
pub enum Function {
    BuiltIn(&'static FunctionEntry),
    User(Arc<UserFunction>),
}

/// The signature of a user-defined routine. Its types can be domains or polymorphic.
#[derive(Clone, Debug)]
pub struct UserFunction {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub kind: FunctionKind,
    pub returns_set: bool,
    pub volatility: Volatility,
    pub strict: bool,
    /// The arguments that a call passes: IN, INOUT and VARIADIC, and for a procedure also OUT.
    pub args: Vec<Oid>,
    /// The names of `args`; empty for an argument without a name.
    pub arg_names: Vec<String>,
    /// The defaults of the last of `args`.
    pub defaults: Vec<Expr>,
    /// The element type of the last argument, if that is VARIADIC.
    pub variadic: Option<Oid>,
    /// The OUT, INOUT and TABLE columns.
    pub outputs: Vec<(String, Oid)>,
    pub result: Oid,
    pub aggregate: Option<AggregateDefinition>,
    /// The implementation for window frames whose start moves.
    pub moving_aggregate: Option<AggregateDefinition>,
}

/// What CREATE AGGREGATE declared. The binder instantiates it as a [`crate::UserAggregate`].
#[derive(Clone, Debug)]
pub struct AggregateDefinition {
    pub transition: FunctionId,
    /// Only a moving aggregate has one.
    pub inverse: Option<FunctionId>,
    pub finish: Option<FunctionId>,
    pub state: Oid,
    /// INITCOND, in the text form of the state type.
    pub initial: Option<String>,
}

impl UserFunction {
    pub fn routine(&self) -> Arc<Routine> {
        Arc::new(Routine {
            oid: self.oid,
            name: self.name.clone(),
            volatility: self.volatility,
            strict: self.strict,
            aggregate_owner: None,
            omitted: 0,
        })
    }
}

/// Reads a field that both kinds of function have.
macro_rules! field {
    ($function:expr, $name:ident) => {
        match $function {
            Function::BuiltIn(entry) => entry.$name,
            Function::User(function) => function.$name,
        }
    };
}

impl Function {
    pub fn id(&self) -> FunctionId {
        match self {
            Function::BuiltIn(entry) => entry.id,
            Function::User(function) => FunctionId(function.oid.0),
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Function::BuiltIn(entry) => entry.name,
            Function::User(function) => &function.name,
        }
    }

    pub fn kind(&self) -> FunctionKind {
        field!(self, kind)
    }

    pub fn returns_set(&self) -> bool {
        field!(self, returns_set)
    }

    pub fn volatility(&self) -> Volatility {
        field!(self, volatility)
    }

    pub fn strict(&self) -> bool {
        field!(self, strict)
    }

    pub fn variadic(&self) -> Option<Oid> {
        field!(self, variadic)
    }

    pub fn result(&self) -> Oid {
        field!(self, result)
    }

    pub fn args(&self) -> &[Oid] {
        match self {
            Function::BuiltIn(entry) => &entry.args,
            Function::User(function) => &function.args,
        }
    }

    /// The names and declared types of the OUT, INOUT and TABLE columns.
    pub fn outputs(&self) -> Vec<(String, Oid)> {
        match self {
            Function::BuiltIn(entry) => entry.out_columns().map(|(name, ty)| (name.to_owned(), ty.oid)).collect(),
            Function::User(function) => function.outputs.clone(),
        }
    }

    /// The default of the argument at `position`. That of a built-in function is an untyped literal.
    pub fn default_of(&self, position: usize) -> Option<Expr> {
        match self {
            Function::BuiltIn(entry) => {
                let (text, _) = entry.default_of(position)?;
                let value = if text.starts_with("NULL::") { types::Datum::Null } else { types::Datum::text(text) };
                Some(Expr::Const { value, ty: SqlType::UNKNOWN })
            }
            Function::User(function) => function.defaults.get(position.checked_sub(self.required_args())?).cloned(),
        }
    }

    /// A scalar call with arguments that already have the right order and types.
    pub fn call(&self, args: Vec<Expr>, ty: SqlType) -> Expr {
        match self {
            Function::BuiltIn(entry) => Expr::Call { function: entry.id, args, ty },
            Function::User(function) => Expr::Routine { routine: function.routine(), args, ty },
        }
    }

    /// The number of leading arguments that have no default.
    pub(crate) fn required_args(&self) -> usize {
        let defaults = match self {
            Function::BuiltIn(entry) => entry.defaults.len(),
            Function::User(function) => function.defaults.len(),
        };
        self.args().len().saturating_sub(defaults)
    }

    pub(crate) fn position_of_arg(&self, name: &str) -> Option<usize> {
        match self {
            Function::BuiltIn(entry) => {
                let is_input = |at| !matches!(entry.arg_modes.get(at), Some(ArgMode::Out | ArgMode::Table));
                let mut inputs = entry.arg_names.iter().enumerate().filter(|(at, _)| is_input(*at));
                inputs.position(|(_, known)| *known == name)
            }
            Function::User(function) => function.arg_names.iter().position(|known| known == name),
        }
    }

    /// `None` for a built-in function.
    pub(crate) fn schema(&self) -> Option<Oid> {
        match self {
            Function::BuiltIn(_) => None,
            Function::User(function) => Some(function.schema),
        }
    }
}

/// An operator. [`ExprDefinitions::function`](super::ExprDefinitions::function) finds the function that implements it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operator {
    pub oid: Oid,
    /// `None` for a prefix operator.
    pub left: Option<Oid>,
    pub right: Oid,
    pub result: Oid,
    pub function: FunctionId,
}

impl From<&OperatorEntry> for Operator {
    fn from(entry: &OperatorEntry) -> Operator {
        let OperatorEntry { oid, left, right, result, function, .. } = *entry;
        Operator { oid, left, right, result, function }
    }
}
