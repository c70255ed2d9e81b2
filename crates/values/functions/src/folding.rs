//! Evaluation of constant expressions while a statement is planned.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use sqlstate::{SqlError, SqlResult};
use types::{BuiltIn, Datum, Definitions, Environment, EvalContext, OrderVersion};

use crate::Expr;

/// Folding cannot be cancelled, so a call may pass only this many checks for cancellation: tens of milliseconds of work.
const CHECKS_MAX: usize = 64;

impl Expr {
    /// The value of an immutable expression of constants. `None` if it must be left to execution: it fails, takes long,
    /// or depends on a setting although PostgreSQL declares it immutable, as `quote_ident` does. Text search is folded
    /// where all databases give the same result.
    pub fn fold(&self) -> Option<Datum> {
        let first = Folding { version: OrderVersion::V1, ..Folding::default() };
        let value = self.fold_in(&first)?;
        if !first.needs_version.load(Ordering::Relaxed) {
            return Some(value);
        }
        self.fold_in(&Folding { version: OrderVersion::V2, ..Folding::default() }).filter(|it| it.is_identical(&value))
    }

    fn fold_in(&self, folding: &Folding) -> Option<Datum> {
        let value = self.eval(&[], &EvalContext { environment: folding, ..EvalContext::detached() }).ok();
        value.filter(|_| !folding.needs_session.load(Ordering::Relaxed))
    }
}

#[derive(Default)]
struct Folding {
    checks: AtomicUsize,
    needs_session: AtomicBool,
    version: OrderVersion,
    needs_version: AtomicBool,
}

impl Environment for Folding {
    fn array_nulls(&self) -> bool {
        self.needs_session.store(true, Ordering::Relaxed);
        true
    }

    fn definitions(&self) -> &dyn Definitions {
        self.needs_session.store(true, Ordering::Relaxed);
        &BuiltIn
    }

    fn text_search_version(&self) -> OrderVersion {
        self.needs_version.store(true, Ordering::Relaxed);
        self.version
    }

    fn setting(&self, _: &str) -> Option<String> {
        self.needs_session.store(true, Ordering::Relaxed);
        None
    }

    fn quotes_all_identifiers(&self) -> bool {
        self.needs_session.store(true, Ordering::Relaxed);
        false
    }

    fn check_cancelled(&self) -> SqlResult<()> {
        match self.checks.fetch_add(1, Ordering::Relaxed) {
            ..CHECKS_MAX => Ok(()),
            _ => Err(SqlError::new(sqlstate::QUERY_CANCELED, "the expression takes too long to fold")),
        }
    }
}
