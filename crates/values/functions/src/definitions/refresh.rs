//! Updates a stored expression to the current definitions of the functions and domains that it uses.

use types::FunctionId;

use super::{ExprDefinitions, Function};
use crate::Expr;

impl Expr {
    /// Replaces the name, volatility and strictness of each routine, and the constraints of each domain. They can
    /// change after the expression was stored.
    pub fn refresh(&mut self, definitions: &dyn ExprDefinitions) {
        self.walk_mut(&mut |node| match node {
            Expr::Routine { routine, .. } => {
                if let Some(Function::User(function)) = definitions.function(FunctionId(routine.oid.0)) {
                    *routine = function.routine();
                }
            }
            Expr::CheckDomain { domain, .. } => {
                if let Some(current) = definitions.bound_domain(domain.oid.into()) {
                    *domain = current;
                }
            }
            _ => {}
        });
    }
}
