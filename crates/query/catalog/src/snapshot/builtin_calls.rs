//! EXECUTE on built-in functions in stored expressions.
//!
//! The binder checks the calls that a statement makes, and the executor every call of a user-defined function. Built-in
//! functions are called too often for that. So a stored expression gets an explicit check before each one that is private
//! or whose privileges were changed, when it is prepared for evaluation.

use functions::Expr;
use types::{Datum, FunctionId, Oid, SqlType};

use super::Catalog;
use crate::builtin::acls;
use crate::descriptor::Securable;

/// `require_execute(oid)`, which is true or fails with 42501.
const REQUIRE_EXECUTE: FunctionId = FunctionId(9931);

impl Catalog {
    /// True if a built-in function is private, or if GRANT or REVOKE has changed which roles may call it. Every role may call
    /// the others.
    pub fn is_restricted_builtin(&self, database: Oid, function: FunctionId) -> bool {
        let mut changed = self.database_by_oid(database).into_iter().flat_map(|database| &database.builtin_acls);
        acls::is_private(function) || changed.any(|(object, _)| *object == Securable::Routine(Oid(function.0)))
    }

    /// Makes the expression require EXECUTE of the role that evaluates it. The result must not be stored.
    pub fn guard_builtin_calls(&self, database: Oid, expr: &mut Expr) {
        expr.walk_mut(&mut |node| {
            if let Some(function) = node.builtin_function().filter(|it| self.is_restricted_builtin(database, *it)) {
                let args = vec![Expr::Const { value: Datum::Oid(function.0), ty: SqlType::OID }];
                let check = Expr::Call { function: REQUIRE_EXECUTE, args, ty: SqlType::BOOL };
                *node = Expr::Case { whens: vec![(check, node.clone())], otherwise: None, ty: node.ty() };
            }
        });
    }
}
