//! The interface that the checker of each workload implements.

use crate::{Call, History, Operation, Verdict};

/// An operation that has a checker.
pub trait Checked: Operation {
    /// Checks `calls`, which are in the order of their invocations, and adds the anomalies to `verdict`.
    fn check_calls(calls: &[Call<'_, Self>], verdict: &mut Verdict);
}

impl<O: Checked> History<O> {
    pub fn check(&self) -> Verdict {
        match self.calls() {
            Err(malformed) => Verdict::unknown(O::WORKLOAD, Some(malformed.to_string())),
            Ok(calls) => {
                let mut verdict = Verdict::of(O::WORKLOAD, &calls);
                O::check_calls(&calls, &mut verdict);
                verdict
            }
        }
    }
}
