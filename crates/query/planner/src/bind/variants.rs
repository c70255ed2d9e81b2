//! The functions and casts whose results depend on the session's `server_version`.
//!
//! The choice becomes part of the expression, so a stored one has the same meaning in every session and on every node.

use catalog::ServerVersion;
use functions::{Expr, FunctionEntry};
use types::datetime::fields::is_quarter;
use types::{Datum, FunctionId, Jsonb, SqlType, procs};

use super::Binder;
use crate::plan::expression::is_row_free;

/// `jsonb_eq` in `pg_proc`.
const JSONB_EQ: FunctionId = FunctionId(4043);

impl Binder<'_> {
    pub(super) fn is_version_18(&self) -> bool {
        self.environment.path.version >= ServerVersion::V18
    }

    /// The function to call with these arguments: the one that was named, or its [variant](procs::variant_of).
    pub(super) fn variant(&self, named: &'static FunctionEntry, args: &[Expr]) -> &'static FunctionEntry {
        let variant = procs::variant_of(named.id).filter(|_| self.is_version_18() && !extracts_unchanged_field(args));
        variant.and_then(procs::by_id).unwrap_or(named)
    }

    /// Prepares the operand of a cast. At version 18 a JSON null becomes NULL, where version 15 fails.
    pub(super) fn without_json_null(&self, value: Expr, to: SqlType) -> Expr {
        let (ty, to) = (value.ty(), self.erase_domain(to));
        if !self.is_version_18() || !Expr::casts_json_scalar(ty, to) || value.below_json_null_test().is_some() {
            return value;
        }
        let null = Expr::Const { value: Datum::Jsonb(Jsonb::Null.into()), ty };
        Expr::NullIf { left: Box::new(value), right: Box::new(null), equals: JSONB_EQ, ty }
    }
}

/// Such a call keeps the original function, which ranges can evaluate and which older indexes have. A call without columns does not
/// count, because a cached plan may get other literals.
fn extracts_unchanged_field(args: &[Expr]) -> bool {
    let [Expr::Const { value: Datum::Text(unit), .. }, value] = args else { return false };
    value.ty().base() == SqlType::INTERVAL && !is_quarter(unit) && !is_row_free(value)
}
