//! The arguments that a call in a stored expression leaves to the defaults of its function.
//!
//! CREATE OR REPLACE FUNCTION can change those defaults. The stored call therefore has a NULL in place of each, and gets
//! the current default before it is evaluated.

use std::sync::Arc;

use types::{Datum, FunctionId, Oid};

use super::ExprDefinitions;
use crate::{Expr, Routine};

impl Routine {
    /// True if the call leaves the argument at `position` to its default.
    pub fn omits(&self, position: usize) -> bool {
        position < u128::BITS as usize && (self.omitted >> position) & 1 != 0
    }
}

impl Expr {
    /// True if any call in the expression omits an argument.
    pub fn omits_arguments(&self) -> bool {
        self.any(&mut |node| matches!(node, Expr::Routine { routine, .. } if routine.omitted != 0))
    }

    /// Removes the defaults from an expression that is to be stored, so that it does not depend on their objects.
    pub fn clear_defaults(&mut self) {
        for_each_omitted(self, &mut |_, arg| *arg = Expr::Const { value: Datum::Null, ty: arg.ty() });
    }

    /// Gives each omitted argument its current default. Returns false if a default needs itself.
    pub fn fill_defaults(&mut self, definitions: &dyn ExprDefinitions) -> bool {
        fill(self, definitions, &mut Vec::new())
    }

    /// Makes the defaults that the expression has now ordinary arguments.
    pub fn freeze_defaults(&mut self) {
        self.walk_mut(&mut |node| {
            if let Expr::Routine { routine, .. } = node
                && routine.omitted != 0
            {
                Arc::make_mut(routine).omitted = 0;
            }
        });
    }
}

/// A routine, and the position of one of its parameters.
type Parameter = (Oid, usize);

fn for_each_omitted(expr: &mut Expr, visit: &mut dyn FnMut(Parameter, &mut Expr)) {
    expr.walk_mut(&mut |node| {
        let Expr::Routine { routine, args, .. } = node else { return };
        for (position, arg) in args.iter_mut().enumerate() {
            if routine.omits(position) {
                visit((routine.oid, position), arg);
            }
        }
    });
}

/// `enclosing` has the parameters within whose defaults the expression is.
fn fill(expr: &mut Expr, definitions: &dyn ExprDefinitions, enclosing: &mut Vec<Parameter>) -> bool {
    let mut is_finite = true;
    for_each_omitted(expr, &mut |(routine, position), arg| {
        if enclosing.contains(&(routine, position)) {
            is_finite = false;
            return;
        }
        let function = definitions.function(FunctionId(routine.0));
        let Some(mut default) = function.and_then(|function| function.default_of(position)) else { return };
        enclosing.push((routine, position));
        is_finite &= fill(&mut default, definitions, enclosing);
        enclosing.pop();
        // An explicit collation of another argument applies to this one too.
        let ty = default.ty().with_collation(arg.ty().collation);
        *arg =
            if ty.collation == default.ty().collation { default } else { Expr::Collate { arg: Box::new(default), ty } };
    });
    is_finite
}
