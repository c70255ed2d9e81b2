//! The collation of the database (docs/internals/decisions/0146).
//!
//! While a statement is bound, text without another collation has [`Collation::DEFAULT`] in every database. One pass over each
//! result of the binder then replaces that by the collation of the database, wherever the text has come from.

use std::sync::Arc;

use functions::{Aggregate, Expr};
use types::{CastMethod, Collation, FunctionId, SqlType};

use super::Binder;
use crate::plan::failure::sort_alike;
use crate::plan::{Field, Node, Plan, SetCall, SetExpr, WindowFunction, deeper};

impl Binder<'_> {
    /// The type with which the binder sees a column or an attribute of the catalog. In a database with a linguistic order, one
    /// that does not have that order, such as a name or a column of a system view, has the collation "C".
    pub(super) fn stored_type(&self, ty: SqlType) -> SqlType {
        let is_bytewise = self.default_collation.is_linguistic() && ty.collation == Collation::DEFAULT;
        if is_bytewise && ty.is_collatable() { ty.with_collation(Collation::C) } else { ty.unresolved() }
    }

    pub(super) fn with_stored_type(&self, field: Field) -> Field {
        Field { ty: self.stored_type(field.ty), ..field }
    }

    /// Gives a computed name the collation "C", which is that of its type.
    pub(super) fn collate_name(&self, expr: &mut Expr) {
        if self.default_collation.is_linguistic()
            && !matches!(expr, Expr::Column { .. } | Expr::Collate { .. })
            && let Some(ty) = expr.own_type_mut()
            && matches!(*ty, SqlType::NAME | SqlType::NAME_ARRAY)
        {
            *ty = ty.with_collation(Collation::C);
        }
    }

    /// In a database whose `LC_CTYPE` is "C", makes a function of case or of character classes know only ASCII. The pattern carries
    /// that if there is one, so that the text can still match an index.
    pub(super) fn apply_ctype(&self, function: FunctionId, args: &mut [Expr]) {
        if functions::uses_ctype(function)
            && self.catalog().has_ascii_ctype(self.environment.path.database)
            && args.iter().all(|arg| arg.ty().collation.is_default())
            && let [carrier] | [_, carrier, ..] = args
        {
            let arg = Box::new(std::mem::replace(carrier, super::literal::null()));
            let ty = arg.ty().with_collation(Collation::ASCII_DEFAULT);
            *carrier = Expr::Cast { arg, method: CastMethod::Relabel, ty, explicit: false };
        }
    }

    /// The collation that a value of this type will have.
    pub(super) fn final_collation(&self, ty: SqlType) -> Collation {
        ty.resolved(self.default_collation).collation
    }

    pub(super) fn will_sort_alike(&self, a: SqlType, b: SqlType) -> bool {
        sort_alike(self.final_collation(a), self.final_collation(b))
    }

    /// The pass for an expression.
    pub(super) fn resolved(&self, mut expr: Expr) -> Expr {
        expr.resolve_collations(self.default_collation);
        expr
    }
}

/// The pass for a plan.
pub(super) fn resolve_collations(plan: &mut Plan, default: Collation) {
    let of_type = |ty: &mut SqlType| *ty = ty.resolved(default);
    let of_set = |call: &mut SetCall| call.columns.iter_mut().for_each(of_type);
    let of_aggregate = |call: &mut Aggregate| {
        of_type(&mut call.ty);
        if let Some(user) = call.user.as_mut().map(Arc::make_mut) {
            let steps = [&mut user.initial, &mut user.transition].into_iter().chain(&mut user.inverse);
            steps.chain(&mut user.finish).for_each(|step| step.resolve_collations(default));
        }
    };
    plan.fields.iter_mut().for_each(|field| of_type(&mut field.ty));
    plan.node.exprs_mut(&mut |expr| expr.resolve_collations(default));
    match &mut plan.node {
        Node::FunctionScan { calls, .. } => calls.iter_mut().for_each(of_set),
        Node::ProjectSet { exprs, .. } => {
            for expr in exprs {
                if let SetExpr::Set(call) = expr {
                    of_set(call);
                }
            }
        }
        Node::Aggregate { aggregates, .. } => aggregates.iter_mut().for_each(of_aggregate),
        Node::Window { calls, .. } => {
            for call in calls {
                of_type(&mut call.ty);
                if let WindowFunction::Aggregate(aggregate) = &mut call.function {
                    of_aggregate(aggregate);
                }
            }
        }
        _ => {}
    }
    plan.node.inputs_mut().into_iter().for_each(|input| deeper(|| resolve_collations(input, default)));
}
