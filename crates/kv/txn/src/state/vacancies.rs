//! Remembers empty spans, into which a transaction may insert without locks (protocol.md, rule 50).

use keyspace::{Span, Timestamp};

/// The most vacant spans that are remembered.
const VACANCIES_MAX: usize = 32;

/// Spans that had no committed row at the transaction's read timestamp.
#[derive(Debug, Default)]
pub(crate) struct Vacancies {
    at: Timestamp,
    /// The newest is last.
    spans: Vec<Span>,
}

impl Vacancies {
    pub fn contains(&self, key: &[u8], at: Timestamp) -> bool {
        self.at == at && self.spans.iter().rev().any(|span| span.contains(key))
    }

    pub fn add(&mut self, span: Span, at: Timestamp) {
        if self.at != at {
            *self = Vacancies { at, spans: Vec::new() };
        }
        if self.spans.len() == VACANCIES_MAX {
            self.spans.remove(0);
        }
        self.spans.push(span);
    }
}
