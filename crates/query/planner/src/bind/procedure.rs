//! The arguments of CALL.

use catalog::Requirement;
use functions::resolve::ArgSource;
use functions::{Expr, FunctionKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast;
use types::{Oid, SqlType};

use super::scope::{Clause, Scope};
use super::{Binder, Environment};

/// A bound CALL statement.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BoundCall {
    pub oid: Oid,
    /// One for each parameter in declaration order, including OUT parameters. They refer to no columns.
    pub args: Vec<Expr>,
    /// The position of each of `args` in the written call; `None` for a default or a VARIADIC list.
    pub positions: Vec<Option<usize>>,
    /// The names and types of the OUT and INOUT parameters.
    pub outputs: Vec<(String, SqlType)>,
    /// The types of `$1`, `$2` ….
    pub params: Vec<SqlType>,
    /// The slots of the variables that it reads, in ascending order.
    pub variables: Vec<usize>,
    /// The caller must check these before it evaluates the arguments.
    pub privileges: Vec<Requirement>,
}

pub fn bind_procedure_call(call: &ast::Call, environment: Environment<'_>) -> SqlResult<BoundCall> {
    let mut binder = Binder::new(environment);
    let (mut bound, _) = binder
        .run(|binder| binder.in_level(Scope::default(), Clause::CallArguments, |binder| binder.procedure_call(call)))?;
    for arg in &mut bound.args {
        binder.slots.settle_expr(arg);
        arg.resolve_collations(binder.default_collation);
    }
    Ok(BoundCall {
        params: binder.param_types()?,
        variables: binder.findings.variables_read.into_keys().collect(),
        ..bound
    })
}

impl Binder<'_> {
    fn procedure_call(&mut self, call: &ast::Call) -> SqlResult<BoundCall> {
        let at = call.name.first().map_or(0, |name| name.at);
        let name = self.qualified_name(&call.name, at)?;
        let args = self.exprs(&call.args)?;
        let found = self.resolve_call(call, name, &self.overloads(name, at), &args, at).map_err(about_procedure)?;
        if found.function.kind() != FunctionKind::Procedure {
            let message = format!("{}({}) is not a procedure", name.name, self.type_list(&args));
            let error = self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message);
            return Err(error.with_hint("To call a function, use SELECT."));
        }
        self.refuse_aggregate_syntax(call, name.name, at)?;
        let call = self.function_call(found, args, at)?;
        let position = |index: usize| match call.found.args[index] {
            ArgSource::Given(position) if call.found.variadic_from != Some(index) => Some(position),
            _ => None,
        };
        let output = |(name, ty): &(String, Oid)| (name.clone(), self.erase_domain((*ty).into()));
        Ok(BoundCall {
            oid: Oid(call.found.function.id().0),
            positions: (0..call.args.len()).map(position).collect(),
            outputs: call.found.outputs.iter().map(output).collect(),
            args: call.args,
            params: Vec::new(),
            variables: Vec::new(),
            privileges: self.findings.needs.requirements(),
        })
    }
}

/// Overload resolution words its errors for functions.
fn about_procedure(mut error: SqlError) -> SqlError {
    if let Some(rest) = error.0.message.strip_prefix("function ") {
        error.0.message = format!("procedure {rest}");
        error.0.hint = error.0.hint.take().map(|hint| hint.replace("function", "procedure"));
    }
    error
}
