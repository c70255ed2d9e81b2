//! Full-text search: the functions of tsvector and tsquery, the parser, Snowball dictionaries, ranking and headlines.

mod config;
mod dictionary;
mod functions;
mod headline;
mod parser;
mod rank;
mod rewrite;
mod statistics;
mod stemmer;

pub use config::document_vector;
pub use dictionary::Dictionary;
pub use parser::token_type;
pub use rewrite::Rewriter;
pub use statistics::LexemeCounts;

use crate::native::{Module, comparisons};

pub(super) const MODULE: Module = Module {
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
