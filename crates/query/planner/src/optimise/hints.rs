//! What a session's settings and parameters tell the optimiser.

use types::EvalContext;

/// The inputs that guide the choice among equivalent plans. They never affect whether a plan is correct.
#[derive(Clone, Copy)]
pub struct Hints<'a> {
    /// Has the parameters and the time for which estimates are made.
    pub eval: EvalContext<'a>,
    /// `enable_seqscan` is off.
    pub avoids_seq_scans: bool,
    /// `enable_indexscan` is off.
    pub avoids_vector_indexes: bool,
    /// The rows are fetched through a cursor, perhaps only the first ones.
    pub is_cursor: bool,
    /// `cairn.random_costs`: unless it is 0, the seed with which costs are distorted.
    pub random_costs: u32,
}

impl Default for Hints<'_> {
    fn default() -> Self {
        Hints {
            eval: EvalContext::detached(),
            avoids_seq_scans: false,
            avoids_vector_indexes: false,
            is_cursor: false,
            random_costs: 0,
        }
    }
}
