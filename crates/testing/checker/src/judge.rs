//! Checks a history file of any workload.

use crate::checked::Checked;
use crate::text::workload;
use crate::{
    BadText, History, Operation, Verdict, append, bank, causal, g2, long_fork, monotonic, register, sequential, set,
    upsert,
};

/// Checks a history that was written with [`History::write_to`].
pub fn judge_text(text: &str) -> Result<Verdict, BadText> {
    fn judge<O: Checked>(text: &str) -> Result<Verdict, BadText> {
        Ok(History::<O>::parse(text)?.check())
    }
    match workload(text)? {
        append::Txn::WORKLOAD => judge::<append::Txn>(text),
        bank::BankOp::WORKLOAD => judge::<bank::BankOp>(text),
        causal::CausalOp::WORKLOAD => judge::<causal::CausalOp>(text),
        g2::G2Op::WORKLOAD => judge::<g2::G2Op>(text),
        long_fork::ForkOp::WORKLOAD => judge::<long_fork::ForkOp>(text),
        monotonic::MonotonicOp::WORKLOAD => judge::<monotonic::MonotonicOp>(text),
        register::RegisterOp::WORKLOAD => judge::<register::RegisterOp>(text),
        sequential::SequentialOp::WORKLOAD => judge::<sequential::SequentialOp>(text),
        set::SetOp::WORKLOAD => judge::<set::SetOp>(text),
        upsert::UpsertOp::WORKLOAD => judge::<upsert::UpsertOp>(text),
        found => Err(BadText::UnknownWorkload { found: found.to_owned() }),
    }
}
