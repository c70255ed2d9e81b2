//! Evaluation of constant expressions while a statement is planned.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use sqlstate::{SqlError, SqlResult};
use types::text_search::Rules;
use types::{BuiltIn, Datum, Definitions, Environment, EvalContext};

use crate::Expr;

/// Folding cannot be cancelled, so a call may pass only this many checks for cancellation: tens of milliseconds of work.
const CHECKS_MAX: usize = 64;

impl Expr {
    /// The value of an immutable expression of constants. `None` if it must be left to execution: it fails, takes long,
    /// or depends on a setting although PostgreSQL declares it immutable, as `quote_ident` does. Text search is folded
    /// where all databases give the same result.
    pub fn fold(&self) -> Option<Datum> {
        let first = Folding::new(Rules::NEWEST);
        let value = self.fold_in(&first)?;
        let agrees = |rules| self.fold_in(&Folding::new(rules)).is_some_and(|it| it.is_identical(&value));
        (!first.needs_rules.load(Ordering::Relaxed) || Rules::OTHERS.into_iter().all(agrees)).then_some(value)
    }

    fn fold_in(&self, folding: &Folding) -> Option<Datum> {
        let value = self.eval(&[], &EvalContext { environment: folding, ..EvalContext::detached() }).ok();
        value.filter(|_| !folding.needs_session.load(Ordering::Relaxed))
    }
}

struct Folding {
    checks: AtomicUsize,
    needs_session: AtomicBool,
    rules: Rules,
    needs_rules: AtomicBool,
}

impl Folding {
    fn new(rules: Rules) -> Folding {
        Folding { checks: 0.into(), needs_session: false.into(), rules, needs_rules: false.into() }
    }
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

    fn text_search_rules(&self) -> Rules {
        self.needs_rules.store(true, Ordering::Relaxed);
        self.rules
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
