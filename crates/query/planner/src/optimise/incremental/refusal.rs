//! The reasons for which a query cannot be maintained.

use catalog::Deparser;
use functions::Expr;
use sqlstate::{SqlError, SqlResult};

use crate::plan::Node;

/// `what` completes "its query has".
pub(super) fn refuse(what: impl std::fmt::Display) -> SqlError {
    let message = format!("cannot maintain the materialized view incrementally, because its query has {what}");
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
        .with_hint("Move that part into an ordinary view above this one, or use refresh = 'manual'.")
}

/// Fails unless a circuit can compute the node by queries.
pub(super) fn require_supported(node: &Node) -> SqlResult<()> {
    let what = match node {
        Node::Values { .. }
        | Node::FunctionScan { .. }
        | Node::Filter { .. }
        | Node::Project { .. }
        | Node::ProjectSet { .. }
        | Node::Append(_)
        | Node::Join(_)
        | Node::Apply(_)
        | Node::Aggregate { .. }
        | Node::Window { .. }
        | Node::Distinct { .. }
        | Node::Sort { .. }
        | Node::Limit { .. } => return Ok(()),
        Node::VirtualScan { .. } => "a system view or a sequence",
        Node::Sample { .. } => "TABLESAMPLE",
        Node::SetOperation { .. } => "INTERSECT or EXCEPT",
        Node::With { .. } | Node::CteScan { .. } | Node::Recursive { .. } | Node::WorkingTable { .. } => {
            "a WITH query that cannot be inlined"
        }
        Node::LockRows { .. } | Node::Modify(_) => "a clause that locks or changes rows",
        Node::Scan(_) | Node::Barrier { .. } | Node::LookupJoin { .. } | Node::InitPlan { .. } => {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "the query of a view is not in normal form"));
        }
    };
    Err(refuse(what))
}

/// Refuses a node of an expression that may have another value although no row has changed.
pub(super) fn refuse_mutable(node: &Expr, names: Deparser<'_>) -> SqlError {
    let what = match (node, node.builtin_function().and_then(functions::by_id)) {
        (Expr::Routine { routine, .. }, _) => format!("the function {}", routine.name),
        (Expr::Cast { arg, ty, .. }, _) => {
            format!("a cast from type {} to type {}", names.type_name(arg.ty()), names.type_name(*ty))
        }
        (_, Some(entry)) => format!("the function {}", entry.name),
        (_, None) => "an expression".to_owned(),
    };
    refuse(format_args!("{what}, which is not immutable"))
}
