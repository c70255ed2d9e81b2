//! The description of the tasks of a shuffled plan, one for each hash partition.

use columnar::fragment::Fragment;
use keyspace::Span;

use super::proto;
use crate::Context;

/// The tasks of a shuffled plan, which differ only in their partition.
pub(super) struct Tasks {
    pub common: proto::Task,
    pub inputs: Vec<(Fragment, Vec<Span>)>,
    /// The number of values in a tuple of their results.
    pub width: usize,
}

impl Tasks {
    /// Adds the inputs to the transaction's read set, and gives the tasks its timestamp.
    pub fn delegate_reads(&mut self, ctx: &Context) {
        let read = ctx.txn().reads().delegate(ctx.snapshot(), self.inputs.iter().flat_map(|(_, spans)| spans));
        (self.common.timestamp, self.common.reader) = (read.at.0, read.reader.map(|txn| txn.0));
    }

    pub fn of_partition(&self, number: usize, count: usize) -> proto::Task {
        let input = |(fragment, spans): &(Fragment, Vec<Span>)| {
            let mut fragment = fragment.clone();
            fragment.partition.iter_mut().for_each(|it| (it.number, it.count) = (number as u32, count as u32));
            let spans = spans.iter().map(|span| proto::Span { start: span.start.to_vec(), end: span.end.to_vec() });
            proto::Input { fragment: fragment.encode(), spans: spans.collect() }
        };
        proto::Task { inputs: self.inputs.iter().map(input).collect(), ..self.common.clone() }
    }
}
