//! Whether a plan may call a user-defined function, also through the domains in a row that it reads from text or from a document.

use std::collections::BTreeSet;

use catalog::{Catalog, SearchPath};
use functions::{DomainCheck, ExprDefinitions, PostponedChecks};
use types::{Definitions, SqlType, TypeShape};

use super::{Callee, Plan};

impl Plan {
    pub fn calls_routine(&self, catalog: &Catalog) -> bool {
        let is_checked = |ty: SqlType| is_checked_by_routine(ty, catalog);
        self.nodes().any(|node| {
            node.any_expr(|expr| expr.calls_routine_given(&is_checked))
                || node.set_calls().any(|call| match call.function {
                    Callee::Routine(_) => true,
                    Callee::Builtin(function) => {
                        PostponedChecks::arise_in(function, call.result())
                            && is_checked(PostponedChecks::checked_type(&call.args, call.result()))
                    }
                })
                || node.aggregates().any(|call| call.user.is_some())
        })
    }
}

/// Whether the type may contain a domain whose check calls a routine.
fn is_checked_by_routine(ty: SqlType, catalog: &Catalog) -> bool {
    let path = SearchPath::default();
    let definitions = catalog.definitions(&path);
    let calls_routine = |check: &DomainCheck| check.condition.calls_routine();
    let (mut pending, mut seen) = (vec![ty], BTreeSet::new());
    while let Some(ty) = pending.pop() {
        let ty = ty.element().unwrap_or(ty);
        if ty.oid == SqlType::RECORD.oid {
            let Some(columns) = ty.record_columns() else { return true };
            pending.extend(columns.iter().map(|(_, ty)| *ty));
        } else if seen.insert(ty.oid) {
            match definitions.user_type(ty.oid).as_deref().map(|definition| &definition.shape) {
                None | Some(TypeShape::Enum(_)) => {}
                Some(TypeShape::Domain(domain)) => {
                    if definitions.bound_domain(ty).is_none_or(|bound| bound.checks.iter().any(calls_routine)) {
                        return true;
                    }
                    pending.push(domain.base());
                }
                Some(TypeShape::Composite(attributes)) => {
                    pending.extend(attributes.iter().map(|attribute| attribute.ty))
                }
                Some(TypeShape::Range { subtype, .. }) => pending.push(*subtype),
            }
        }
    }
    false
}
