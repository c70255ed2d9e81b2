//! Memory accounting: a statement reserves memory before it uses it, and releases it by dropping the reservation.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use sqlstate::SqlError;

/// A limit in bytes that all its clones share. A child budget also charges its parent.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Pool>);

#[derive(Debug)]
struct Pool {
    scope: BudgetScope,
    limit_bytes: AtomicUsize,
    used_bytes: AtomicUsize,
    parent: Option<Budget>,
}

/// The users that share a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetScope {
    Node,
    ResourceGroup,
    Own,
}

/// A charge exceeded the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetExceeded {
    pub wanted_bytes: usize,
    pub limit_bytes: usize,
    pub scope: BudgetScope,
}

impl fmt::Display for BudgetExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes more do not fit into the budget of {} bytes", self.wanted_bytes, self.limit_bytes)
    }
}

impl std::error::Error for BudgetExceeded {}

impl From<BudgetExceeded> for SqlError {
    fn from(error: BudgetExceeded) -> SqlError {
        let hint = match error.scope {
            BudgetScope::Node => {
                "All statements of the node share this memory. Retry when others are done, or raise --sql-memory."
            }
            BudgetScope::ResourceGroup => {
                "The statements of the resource group share this memory. Retry, or raise its limit."
            }
            BudgetScope::Own => "Make the statement smaller, or raise statement_memory.",
        };
        SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(error.to_string()).with_hint(hint)
    }
}

impl Budget {
    pub fn new(limit_bytes: usize) -> Budget {
        Budget::of(BudgetScope::Node, limit_bytes, None)
    }

    pub fn child(&self, limit_bytes: usize) -> Budget {
        Budget::of(BudgetScope::Own, limit_bytes, Some(self.clone()))
    }

    /// The child for a resource group. It has no limit of its own until [`Budget::set_limit`].
    pub fn group(&self) -> Budget {
        Budget::of(BudgetScope::ResourceGroup, usize::MAX, Some(self.clone()))
    }

    fn of(scope: BudgetScope, limit_bytes: usize, parent: Option<Budget>) -> Budget {
        Budget(Arc::new(Pool { scope, limit_bytes: limit_bytes.into(), used_bytes: AtomicUsize::new(0), parent }))
    }

    /// Existing reservations stay, even beyond the new limit.
    pub fn set_limit(&self, limit_bytes: usize) {
        self.0.limit_bytes.store(limit_bytes, Ordering::Relaxed);
    }

    pub fn used_bytes(&self) -> usize {
        self.0.used_bytes.load(Ordering::Relaxed)
    }

    pub fn limit_bytes(&self) -> usize {
        self.0.limit_bytes.load(Ordering::Relaxed)
    }

    /// The most that can be charged now, to this budget and its parent.
    pub fn available_bytes(&self) -> usize {
        let of_parent = self.0.parent.as_ref().map_or(usize::MAX, Budget::available_bytes);
        self.limit_bytes().saturating_sub(self.used_bytes()).min(of_parent)
    }

    /// An empty reservation, to grow as memory is taken.
    pub fn reservation(&self) -> Reservation {
        Reservation { budget: self.clone(), bytes: 0 }
    }

    fn take(&self, bytes: usize) -> Result<(), BudgetExceeded> {
        if let Some(parent) = &self.0.parent {
            parent.take(bytes)?;
        }
        let before = self.0.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before.saturating_add(bytes) > self.limit_bytes() {
            self.give_back(bytes);
            return Err(BudgetExceeded { wanted_bytes: bytes, limit_bytes: self.limit_bytes(), scope: self.0.scope });
        }
        Ok(())
    }

    fn give_back(&self, bytes: usize) {
        self.0.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
        if let Some(parent) = &self.0.parent {
            parent.give_back(bytes);
        }
    }
}

/// Bytes reserved from a [`Budget`], which are released on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    bytes: usize,
}

impl Reservation {
    pub fn grow(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.budget.take(bytes)?;
        self.bytes += bytes;
        Ok(())
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Releases up to `bytes`.
    pub fn shrink(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.budget.give_back(bytes);
    }

    /// Releases all bytes after a spill. The reservation stays usable.
    pub fn clear(&mut self) {
        if self.bytes > 0 {
            self.budget.give_back(std::mem::take(&mut self.bytes));
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_budget_charges_and_refunds_its_parent() {
        let node = Budget::new(100);
        let statement = node.child(60);
        let mut held = statement.reservation();
        held.grow(50).unwrap();
        assert_eq!(node.used_bytes(), 50);
        let own = BudgetExceeded { wanted_bytes: 20, limit_bytes: 60, scope: BudgetScope::Own };
        assert_eq!(held.grow(20), Err(own));
        assert_eq!((node.used_bytes(), statement.used_bytes()), (50, 50));
        assert_eq!((statement.available_bytes(), node.child(100).available_bytes()), (10, 50));
        let mut other = node.child(100).reservation();
        assert!(other.grow(51).is_err_and(|error| error.scope == BudgetScope::Node));
        held.shrink(30);
        assert_eq!((held.bytes(), node.used_bytes()), (20, 20));
        drop(held);
        assert_eq!(node.used_bytes(), 0);
    }
}
