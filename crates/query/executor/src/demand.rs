//! How many rows the consumer of an operator needs.
//!
//! A batch can hold more rows than a LIMIT or a cursor will take. That matters when producing a row has a side effect,
//! such as taking a lock or advancing a sequence. Operators with side effects produce no more rows than their
//! [`Demand`] allows. Streaming operators pass the demand on to their input.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use functions::Expr;
use planner::plan::expression::is_volatile;

/// The default demands all rows.
#[derive(Clone, Default)]
pub struct Demand(Option<Arc<AtomicUsize>>);

impl Demand {
    /// The demand of a consumer that calls [`Demand::set`] before each batch.
    pub fn adjustable() -> Demand {
        Demand(Some(Arc::new(AtomicUsize::new(usize::MAX))))
    }

    pub fn at_most(rows: usize) -> Demand {
        Demand(Some(Arc::new(AtomicUsize::new(rows))))
    }

    pub fn set(&self, rows: usize) {
        if let Some(demanded) = &self.0 {
            demanded.store(rows, Ordering::Relaxed);
        }
    }

    /// The number of rows needed now, at least one.
    pub fn rows(&self) -> usize {
        self.0.as_ref().map_or(usize::MAX, |demanded| demanded.load(Ordering::Relaxed).max(1))
    }

    /// Whether the consumer reads all rows, whatever happens.
    pub fn is_always_all(&self) -> bool {
        self.0.is_none()
    }

    /// Whether evaluating `expr` for surplus rows could have a visible effect.
    pub fn restricts(&self, expr: &Expr) -> bool {
        let mut checks_domain = |part: &Expr| matches!(part, Expr::CheckDomain { domain, .. } if domain.checks.iter().any(|it| self.restricts(&it.condition)));
        self.0.is_some() && (is_volatile(expr) || expr.any(&mut checks_domain))
    }

    /// The demand that an operator which evaluates `exprs` has to observe.
    pub fn for_exprs(&self, exprs: &[Expr]) -> Demand {
        if exprs.iter().any(|expr| self.restricts(expr)) { self.clone() } else { Demand::default() }
    }
}
