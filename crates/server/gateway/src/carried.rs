//! Generated values that travel with a forwarded statement.
//!
//! The gateway lends the proxy the values of its session's sequence caches, and the random numbers of the keys that it has
//! foreseen. A proxy that declines returns the sequence values, so the statement takes them only once wherever it ends. A
//! speculative statement keeps its values in the same way, for its restart on the general path.

use std::collections::VecDeque;

use catalog::{Catalog, RelationKind, SequenceDescriptor};
use peers::proto::{GeneratedValues, SequenceValues};
use types::Oid;

/// The most values of one sequence that a statement keeps. A restart leaves a gap for the others.
const VALUES_MAX: usize = 10_000;

/// The values that the running statement uses before it generates others.
#[derive(Default)]
pub struct CarriedValues {
    sequences: Vec<Sequence>,
    random: VecDeque<u64>,
}

struct Sequence {
    oid: Oid,
    /// The values do not count once the sequence is altered or restarted.
    descriptor: SequenceDescriptor,
    values: Vec<i64>,
    used: usize,
}

impl CarriedValues {
    /// `catalog` is the one under which the statement was forwarded.
    pub fn new(generated: GeneratedValues, catalog: &Catalog) -> CarriedValues {
        let sequence = |SequenceValues { oid, values }: SequenceValues| {
            let descriptor = sequence_descriptor(catalog, Oid(oid))?.clone();
            Some(Sequence { oid: Oid(oid), descriptor, values, used: 0 })
        };
        let sequences = generated.sequences.into_iter().filter_map(sequence).collect();
        CarriedValues { sequences, random: generated.random.into() }
    }

    /// All sequence values, used or not, for a statement that has been rolled back.
    pub fn into_returned(self) -> GeneratedValues {
        let sequences = self.sequences.into_iter().map(|it| SequenceValues { oid: it.oid.0, values: it.values });
        GeneratedValues { sequences: sequences.collect(), random: Vec::new() }
    }

    /// True if the gateway expects the statement to use the sequence.
    pub fn expects(&self, oid: Oid) -> bool {
        self.sequences.iter().any(|it| it.oid == oid)
    }

    /// Makes [`CarriedValues::record`] keep the values of the sequence.
    pub fn expect(&mut self, oid: Oid, descriptor: &SequenceDescriptor) {
        if !self.expects(oid) {
            self.sequences.push(Sequence { oid, descriptor: descriptor.clone(), values: Vec::new(), used: 0 });
        }
    }

    /// Offers the used values again, to a statement that has been rolled back.
    pub fn rewind(&mut self) {
        self.sequences.iter_mut().for_each(|sequence| sequence.used = 0);
    }

    pub fn pop(&mut self, oid: Oid, descriptor: &SequenceDescriptor) -> Option<i64> {
        let sequence = self.find(oid).filter(|it| it.descriptor == *descriptor)?;
        let value = *sequence.values.get(sequence.used)?;
        sequence.used += 1;
        Some(value)
    }

    /// Adds a value that the statement has allocated and used itself.
    pub fn record(&mut self, oid: Oid, value: i64) {
        if let Some(sequence) = self.find(oid).filter(|it| it.values.len() < VALUES_MAX) {
            sequence.values.push(value);
            sequence.used = sequence.values.len();
        }
    }

    pub fn discard(&mut self, oid: Oid) {
        self.sequences.retain(|it| it.oid != oid);
    }

    pub fn pop_random(&mut self) -> Option<u64> {
        self.random.pop_front()
    }

    fn find(&mut self, oid: Oid) -> Option<&mut Sequence> {
        self.sequences.iter_mut().find(|it| it.oid == oid)
    }
}

pub fn sequence_descriptor(catalog: &Catalog, oid: Oid) -> Option<&SequenceDescriptor> {
    match &catalog.table(oid)?.kind {
        RelationKind::Sequence(descriptor) => Some(descriptor),
        _ => None,
    }
}
