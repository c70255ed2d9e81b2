//! Instantiates the support functions of a user-defined aggregate for the argument types of a call.

use std::sync::Arc;

use functions::resolve::Resolver;
use functions::{Aggregate, AggregateDefinition, Expr, Function, UserAggregate, UserFunction};
use sqlstate::SqlResult;
use syntax::ast;
use types::{Collation, Datum, FunctionId, Oid, SqlType};

use super::call::FunctionCall;
use super::phase::has_subquery;
use super::{Binder, literal};
use crate::plan::expression::is_volatile;
use crate::plan::{FrameBound, WindowFrame};

impl Binder<'_> {
    /// `None` for a built-in aggregate.
    pub(super) fn user_aggregate(&mut self, call: &FunctionCall, at: ast::At) -> SqlResult<Option<Arc<UserAggregate>>> {
        let Function::User(function) = &call.found.function else { return Ok(None) };
        function.aggregate.as_ref().map(|plain| self.instantiate_aggregate(function, plain, &call.args, at)).transpose()
    }

    /// Switches a window aggregate to its moving implementation, under the conditions of PostgreSQL's `initialize_peragg`.
    pub(super) fn choose_moving_aggregate(
        &mut self,
        call: &mut Aggregate,
        frame: &WindowFrame,
        at: ast::At,
    ) -> SqlResult<()> {
        if call.user.is_none()
            || matches!(frame.start, FrameBound::UnboundedPreceding)
            || call.args.iter().chain(&call.filter).any(|input| is_volatile(input) || has_subquery(input))
        {
            return Ok(());
        }
        if let Function::User(function) = self.function_by_id(FunctionId(call.function.0))?
            && let Some(moving) = function.moving_aggregate.as_ref().filter(|moving| is_implemented(moving))
        {
            call.user = Some(self.instantiate_aggregate(&function, moving, &call.args, at)?);
        }
        Ok(())
    }

    fn instantiate_aggregate(
        &mut self,
        function: &UserFunction,
        definition: &AggregateDefinition,
        args: &[Expr],
        at: ast::At,
    ) -> SqlResult<Arc<UserAggregate>> {
        let owner = self.catalog().routine(function.oid).map_or(catalog::builtin::ROOT, |routine| routine.owner);
        let types: Vec<SqlType> = args.iter().map(Expr::argument_type).collect();
        let oids: Vec<Oid> = types.iter().map(|ty| ty.oid).collect();
        let state = Resolver::new(&self.definitions()).instantiate(&oids, &function.args, definition.state);
        let state = SqlType::from(state.map_err(self.placed(at))?);
        let mut state_value = self.erase_domain(state);
        if state_value.is_collatable() {
            // The final function has no other argument from which to take the collation of the call.
            let collation = types.iter().map(|ty| ty.collation).find(|it| !it.is_default());
            state_value = state_value.with_collation(collation.unwrap_or(Collation::DEFAULT));
        }
        let columns = [(state_value, state)].into_iter().chain(args.iter().map(Expr::ty).zip(types)).enumerate();
        let row: Vec<Expr> =
            columns.map(|(index, (ty, declared))| self.known_as(Expr::Column { index, ty }, declared)).collect();
        let finish = definition.finish.map(|finish| {
            let count = self.function_by_id(finish)?.args().len();
            // With FINALFUNC_EXTRA it takes a NULL for each argument of the aggregate.
            let null =
                |arg: &Expr| self.known_as(Expr::Const { value: Datum::Null, ty: arg.ty() }, arg.argument_type());
            let args = [row[0].clone()].into_iter().chain(args.iter().map(null)).take(count).collect();
            self.call_support_function(finish, args, owner, at)
        });
        let inverse = definition.inverse.map(|inverse| self.call_support_function(inverse, row.clone(), owner, at));
        let initial = match &definition.initial {
            Some(text) => {
                self.implicit(Expr::Const { value: Datum::text(text.as_str()), ty: SqlType::UNKNOWN }, state, at)?
            }
            None => literal::null(),
        };
        Ok(Arc::new(UserAggregate {
            name: function.name.clone(),
            initial,
            strict: self.function_by_id(definition.transition)?.strict(),
            transition: self.call_support_function(definition.transition, row, owner, at)?,
            inverse: inverse.transpose()?,
            finish: finish.transpose()?,
        }))
    }

    /// The aggregate's owner needs EXECUTE on a support function. The current role needs it on what that function calls.
    fn call_support_function(
        &mut self,
        function: FunctionId,
        args: Vec<Expr>,
        owner: Oid,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let oid = Oid(function.0);
        let is_called_directly = self.findings.needs.routines.contains(&oid);
        let mut call = self.call_function(self.function_by_id(function)?, args, at)?;
        if !is_called_directly {
            self.findings.needs.routines.remove(&oid);
        }
        self.findings.needs.support_functions.insert((oid, owner));
        if let Expr::Routine { routine, .. } = &mut call
            && routine.oid == oid
        {
            Arc::make_mut(routine).aggregate_owner = Some(owner);
        }
        Ok(call)
    }
}

/// Some of PostgreSQL's own support functions have no code here. The plain implementation then gives the same results.
fn is_implemented(definition: &AggregateDefinition) -> bool {
    let mut steps = [definition.transition].into_iter().chain(definition.inverse).chain(definition.finish);
    steps.all(|step| functions::by_id(step).is_none() || functions::native(step).is_some())
}
