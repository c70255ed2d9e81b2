//! Resolution against the built-in definitions only, for callers that do not use a [`Resolver`] yet.

use super::{ArgSource, CallShape, Resolver};
use crate::builtin::casts::CastContext;
use crate::builtin::operators::{self, OperatorEntry};
use crate::builtin::procs::FunctionEntry;
use crate::{BuiltIn, EvalResult, Function, Oid, types};

#[derive(Clone, Debug)]
pub struct ResolvedFunction<'a> {
    pub function: &'a FunctionEntry,
    pub args: Vec<ArgSource>,
    pub arg_types: Vec<Oid>,
    pub variadic_from: Option<usize>,
    pub result: Oid,
}

#[derive(Clone, Debug)]
pub struct ResolvedOperator {
    pub operator: &'static OperatorEntry,
    pub left: Option<Oid>,
    pub right: Oid,
    pub result: Oid,
}

pub fn function(name: &str, _: &[FunctionEntry], call: CallShape<'_>) -> EvalResult<ResolvedFunction<'static>> {
    let super::FunctionMatch { function, args, arg_types, variadic_from, result, .. } =
        Resolver::new(&BuiltIn).function(None, name, call)?;
    let Function::BuiltIn(function) = function else { unreachable!("only built-in functions were offered") };
    Ok(ResolvedFunction { function, args, arg_types, variadic_from, result })
}

pub fn operator(name: &str, left: Option<Oid>, right: Oid) -> EvalResult<ResolvedOperator> {
    let super::OperatorMatch { operator, left, right, result } =
        Resolver::new(&BuiltIn).operator(None, name, left, right)?;
    let operator = operators::by_oid(operator.oid).expect("only built-in operators were offered");
    Ok(ResolvedOperator { operator, left, right, result })
}

pub fn as_coercion(name: &str, arg: Oid) -> Option<Oid> {
    Some(types::by_name(name)?.oid).filter(|to| Resolver::new(&BuiltIn).is_function_style_cast(arg, *to))
}

pub fn common_type(types: &[Oid], context: &str) -> EvalResult<Oid> {
    Resolver::new(&BuiltIn).common_type(types, context)
}

pub fn can_coerce(from: Oid, to: Oid, context: CastContext) -> bool {
    Resolver::new(&BuiltIn).can_coerce(from, to, context)
}
