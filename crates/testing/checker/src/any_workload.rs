//! Checks a history file of any workload.

use crate::checked::Checked;
use crate::text::workload;
use crate::{
    BadText, History, Operation, Verdict, append, causal, g2, long_fork, monotonic, register, sequential, set, upsert,
};

/// Checks a history that was written with [`History::write_to`].
pub fn check_text(text: &str) -> Result<Verdict, BadText> {
    fn check_as<O: Checked>(text: &str) -> Result<Verdict, BadText> {
        Ok(History::<O>::parse(text)?.check())
    }
    match workload(text)? {
        append::Txn::WORKLOAD => check_as::<append::Txn>(text),
        causal::CausalOp::WORKLOAD => check_as::<causal::CausalOp>(text),
        g2::G2Op::WORKLOAD => check_as::<g2::G2Op>(text),
        long_fork::ForkOp::WORKLOAD => check_as::<long_fork::ForkOp>(text),
        monotonic::MonotonicOp::WORKLOAD => check_as::<monotonic::MonotonicOp>(text),
        register::RegisterOp::WORKLOAD => check_as::<register::RegisterOp>(text),
        sequential::SequentialOp::WORKLOAD => check_as::<sequential::SequentialOp>(text),
        set::SetOp::WORKLOAD => check_as::<set::SetOp>(text),
        upsert::UpsertOp::WORKLOAD => check_as::<upsert::UpsertOp>(text),
        found => Err(BadText::UnknownWorkload { found: found.to_owned() }),
    }
}
