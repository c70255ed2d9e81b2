//! The functions and casts whose results depend on the session's `server_version`.
//!
//! The choice becomes part of the expression, so a stored one has the same meaning in every session and on every node.

use catalog::ServerVersion;
use functions::{Expr, FunctionEntry};
use sqlstate::{SqlError, SqlResult};
use types::datetime::Abbreviation;
use types::datetime::fields::is_quarter;
use types::{Datum, FunctionId, Jsonb, SqlType, procs};

use super::Binder;
use super::scope::Clause;
use crate::plan::expression::is_row_free;

/// `jsonb_eq` in `pg_proc`.
const JSONB_EQ: FunctionId = FunctionId(4043);

impl Binder<'_> {
    pub(super) fn is_version_18(&self) -> bool {
        self.environment.path.version >= ServerVersion::V18
    }

    /// The function to call with these arguments: the one that was named, or its [variant](procs::variant_of).
    pub(super) fn variant(&self, named: &'static FunctionEntry, args: &[Expr]) -> SqlResult<&'static FunctionEntry> {
        let variant = procs::variant_of(named.id).filter(|_| self.is_version_18() && !extracts_unchanged_field(args));
        let Some(variant) = variant.and_then(procs::by_id) else { return Ok(named) };
        let is_needed = !variant.source.ends_with(procs::ZONE_VARIANT) || self.reads_session_zone(named, args)?;
        Ok(if is_needed { variant } else { named })
    }

    /// Whether the session's zone may change the meaning of a call's zone argument. Other calls keep the original function, which
    /// indexes have. Fails if the result is stored, because it would then depend on the session that writes the row.
    fn reads_session_zone(&self, named: &FunctionEntry, args: &[Expr]) -> SqlResult<bool> {
        let context = self.environment.index_context.or(self.environment.session);
        let session_zone = context.map(|it| &it.settings.time_zone);
        if session_zone.is_some_and(|zone| zone.name() == "UTC") {
            return Ok(false);
        }
        let is_stored = self.scopes.levels.last().is_some_and(|level| match level.clause {
            Clause::Generated | Clause::IndexKey | Clause::IndexPredicate | Clause::PartitionKey => true,
            // The target of ON CONFLICT, which must match an index.
            Clause::Check => !self.is_definition,
            _ => false,
        });
        let argument = if named.name == "timezone" { args.first() } else { args.last() };
        let Some(Expr::Const { value: Datum::Text(name), .. }) = argument else { return Ok(!is_stored) };
        let abbreviation = Abbreviation::find(&name.to_ascii_lowercase()).filter(|it| !it.is_universal());
        let differs = abbreviation.is_some_and(|it| session_zone.map_or(!is_stored, |zone| it.differs_in(zone)));
        if differs && is_stored {
            let message = format!("time zone abbreviation \"{name}\" depends on the session's time zone");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .with_hint("Use the full name of the time zone in an index, a generated column or a partition key."));
        }
        // A cached plan may get other literals for a call without columns.
        Ok(differs || !is_stored && self.environment.lifts_literals && args.iter().all(is_row_free))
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
