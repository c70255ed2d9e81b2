//! What a session's settings and parameters tell the optimiser.

use types::EvalContext;

/// What steers the choice among equivalent plans. A plan is correct whatever these are.
#[derive(Clone, Copy)]
pub struct Hints<'a> {
    /// Has the parameters and the time for which estimates are made.
    pub eval: EvalContext<'a>,
    /// `enable_seqscan` is off.
    pub avoids_seq_scans: bool,
}

impl Default for Hints<'_> {
    fn default() -> Self {
        Hints { eval: EvalContext::detached(), avoids_seq_scans: false }
    }
}
