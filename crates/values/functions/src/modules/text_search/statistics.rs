//! `ts_stat`: how often each lexeme occurs in a set of documents.

use std::collections::BTreeMap;

use sqlstate::SqlResult;
use types::convert::FromDatum;
use types::modules::text_search::lexeme::weight_of;
use types::modules::text_search::vector::TsVector;
use types::{Datum, Row};

pub struct LexemeCounts {
    /// The weights of the occurrences that count; all count if it is empty.
    weights: Vec<u8>,
    /// The documents and the occurrences of each lexeme.
    counts: BTreeMap<String, (i32, i32)>,
}

impl LexemeCounts {
    /// Letters other than A to D are ignored.
    pub fn new(weights: &str) -> LexemeCounts {
        LexemeCounts { weights: weights.chars().filter_map(weight_of).collect(), counts: BTreeMap::new() }
    }

    /// Counts a tsvector, and returns the bytes of memory that this took.
    pub fn add(&mut self, document: &Datum) -> SqlResult<usize> {
        let mut bytes = 0;
        for entry in <&TsVector>::from_datum(document)?.entries() {
            let found = match self.weights[..] {
                [] => entry.positions.len().max(1),
                _ => entry.positions.iter().filter(|position| self.weights.contains(&position.weight)).count(),
            };
            if found > 0 {
                let (documents, occurrences) = self.counts.entry(entry.lexeme.to_owned()).or_default();
                bytes += if *documents == 0 { entry.lexeme.len() + 4 * size_of::<Datum>() } else { 0 };
                (*documents, *occurrences) = (documents.saturating_add(1), occurrences.saturating_add(found as i32));
            }
        }
        Ok(bytes)
    }

    /// The columns `word`, `ndoc` and `nentry`, in PostgreSQL's order.
    pub fn into_rows(self) -> impl Iterator<Item = Row> {
        let row = |(lexeme, (documents, occurrences)): (String, _)| {
            vec![Datum::text(lexeme), Datum::Int4(documents), Datum::Int4(occurrences)]
        };
        self.counts.into_iter().rev().map(row)
    }
}
