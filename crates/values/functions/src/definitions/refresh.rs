//! Updates a stored expression to the current definitions of the functions and types that it uses.

use std::sync::Arc;

use sqlstate::SqlResult;
use types::{Definitions, FunctionId, PartTypes};

use super::{ExprDefinitions, Function};
use crate::{Expr, Routine};

impl Expr {
    /// Gives the constants of a decoded expression the [`PartTypes`] by which they compare.
    pub fn restore_part_types(&mut self, definitions: &dyn Definitions) {
        self.walk_mut(&mut |node| {
            if let Expr::Const { value, ty } = node
                && let Some(types) = PartTypes::of(*ty, definitions)
            {
                types.restore(value);
            }
        });
    }

    /// Replaces the name, volatility and strictness of each routine, and the constraints of each domain. They can
    /// change after the expression was stored. It includes [`Expr::fill_defaults`] and [`Expr::restore_part_types`].
    pub fn refresh(&mut self, definitions: &dyn ExprDefinitions) {
        self.fill_defaults(definitions);
        self.restore_part_types(definitions);
        self.walk_mut(&mut |node| match node {
            Expr::Routine { routine, .. } => {
                if let Some(Function::User(function)) = definitions.function(FunctionId(routine.oid.0)) {
                    *routine =
                        Arc::new(Routine { omitted: routine.omitted, ..Arc::unwrap_or_clone(function.routine()) });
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

    /// [`Expr::refresh`] outside the binder. Defaults that call each other can expand beyond any limit, which is then an error.
    pub fn try_refresh(&mut self, definitions: &dyn ExprDefinitions) -> SqlResult<()> {
        interrupt::scope(&interrupt::never_cancelled, || {
            self.refresh(definitions);
            Ok(())
        })
    }
}
