//! Whether the search of a vector index below a LIMIT is worth trying.
//!
//! A search that meets a selective condition gives way to the exact plan by itself, but only after it has tested some rows. A wrong
//! choice against the index costs the whole table. So the index is ruled out only by estimates that can be trusted.

use functions::{Expr, Volatility};

use super::columns::is_simple;
use super::dispatch::Search;
use super::path::{Path, Step};
use crate::optimise::analysis::selectivity::table_rows;
use crate::plan::expression::is_row_free;
use crate::plan::{Node, Scan, deeper};

/// A search would fetch twenty rows or more for each that passes, while the distances of all those cost little.
const FEW_ROWS_MAX: f64 = 2000.0;
const FEW_ROWS_SHARE_MAX: f64 = 0.05;

impl Search<'_> {
    /// The rows of the tables that the path searches through a vector index, other than below a LIMIT of its own.
    pub fn searched_rows(&self, path: &Path) -> f64 {
        match (&path.step, self.node_of(path)) {
            (Step::Scan { access, .. }, Some(Node::Scan(scan))) if access.ranges.is_approximate() => {
                table_rows(scan).max(1.0)
            }
            (_, Some(Node::Limit { limit: Some(_), .. })) => 0.0,
            _ => path.inputs.iter().map(|input| deeper(|| self.searched_rows(input))).sum(),
        }
    }

    /// Whether the conditions and joins of the path are sure to leave too few rows for a search.
    pub fn keeps_few_searched_rows(&self, path: &Path) -> bool {
        let few = FEW_ROWS_MAX.min(self.searched_rows(path) * FEW_ROWS_SHARE_MAX);
        !self.cx.hints.avoids_seq_scans && path.rows * self.uncertainty(path) <= few
    }

    /// The factor by which the rows of the path may exceed their estimate.
    fn uncertainty(&self, path: &Path) -> f64 {
        let own: f64 = match self.node_of(path) {
            Some(Node::Scan(Scan { statistics: None, .. })) => f64::INFINITY,
            Some(Node::Scan(Scan { filter: Some(condition), .. }) | Node::Filter { condition, .. }) => {
                condition.filter_terms().iter().map(|term| self.uncertainty_of(term)).product()
            }
            _ => 1.0,
        };
        own * path.inputs.iter().map(|input| deeper(|| self.uncertainty(input))).product::<f64>()
    }

    fn uncertainty_of(&self, term: &Expr) -> f64 {
        let estimator = self.cx.estimator();
        if !is_row_free(term) && term.volatility() == Volatility::Immutable && is_simple(term, estimator) {
            return 1.0;
        }
        // One plan serves all values of a setting or a subquery, such as the tenant of a policy.
        let highest = estimator.possible_selectivities(term).map_or(1.0, |all| all.into_iter().fold(0.0, f64::max));
        (highest / estimator.selectivity(term)).max(1.0)
    }

    fn node_of(&self, path: &Path) -> Option<&Node> {
        let (Step::Scan { group, .. } | Step::Node { group, .. }) = &path.step else { return None };
        Some(&self.memo.nodes[*group].node)
    }
}
