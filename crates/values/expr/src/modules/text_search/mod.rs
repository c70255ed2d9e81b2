//! Full-text search: tsvector, tsquery, the default parser, Snowball dictionaries, ranking and headlines.

mod config;
mod functions;
mod headline;
mod lexeme;
mod matching;
mod parser;
mod query;
mod query_text;
mod rank;
mod rewrite;
mod statistics;
mod stemmer;
mod vector;

pub(crate) use query::{Node, Operator, TsQuery};
pub use rewrite::Rewriter;
pub use statistics::LexemeCounts;
pub(crate) use vector::TsVector;

use super::Module;
use crate::native::comparisons;

pub(super) const MODULE: Module = Module {
    types: &[vector::TYPE, query::TYPE],
    functions: &[
        functions::VECTORS,
        functions::QUERIES,
        functions::CONVERSIONS,
        rank::FUNCTIONS,
        comparisons!("tsvector_"),
        comparisons!("tsquery_"),
    ],
    set_functions: functions::SET_FUNCTIONS,
    ..Module::EMPTY
};
