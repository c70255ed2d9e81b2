//! PostgreSQL's regular expressions.
//!
//! Which text a pattern and its groups match is not decided by the order of alternatives, as in Perl and the Rust crates.
//! Each subexpression prefers its longest or its shortest match, and earlier subexpressions take priority
//! (PostgreSQL's manual, "Regular Expression Matching Rules"). A search therefore has two steps. An automaton finds
//! where a match starts; `regex-automata` does this for the patterns that it can express. Then [`matcher`] chooses the
//! end of the match and divides it among the groups.
//!
//! * [`options`], [`parse`], [`classes`]: from the pattern's text to a syntax tree.
//! * [`automaton`], [`plan`]: the compiled form.
//! * [`scanner`], [`matcher`]: a search in one text.

mod automaton;
mod cache;
mod classes;
mod matcher;
mod options;
mod outline;
mod parse;
mod plan;
mod reason;
mod scanner;

use std::sync::Arc;

use automaton::{Automaton, Fragment};
pub use classes::is_alphanumeric;
pub use matcher::Matcher;
pub use options::Options;
pub use outline::outline;
use plan::Part;
use reason::{Reason, TOO_COMPLEX};

use sqlstate::{SqlError, SqlResult};

const PATTERN_BYTES_MAX: usize = 64 << 10;

/// A byte range of the text.
pub type Span = (usize, usize);

/// The spans of a match: the whole, then each group; `None` for a group that took no part.
pub type Captures = Vec<Option<Span>>;

/// A compiled pattern.
pub struct Regex {
    automaton: Automaton,
    root: Part,
    /// The body of each lookaround, inner ones first, and whether it looks ahead.
    lookarounds: Vec<(Fragment, bool)>,
    groups: usize,
    options: Options,
    /// Finds the start of a match much faster than `automaton`.
    searcher: Option<regex_automata::meta::Regex>,
}

impl Regex {
    /// 2201B if the pattern is invalid.
    pub fn new(pattern: &str, options: Options) -> SqlResult<Arc<Regex>> {
        let invalid = |reason| {
            SqlError::new(sqlstate::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {reason}"))
        };
        cache::get_or_compile(pattern, options, || Regex::compile(pattern, options).map_err(invalid))
    }

    fn compile(pattern: &str, options: Options) -> Result<Regex, Reason> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(TOO_COMPLEX);
        }
        let (pattern, options) = options.with_prefixes(pattern)?;
        let tree = parse::parse(pattern, options)?;
        let mut builder = automaton::Builder::new(&tree.groups);
        let root = Part::of(&tree.root, &mut builder)?;
        let lookarounds = tree.lookarounds.iter().map(|(body, ahead)| Ok((builder.fragment(body)?, *ahead)));
        Ok(Regex {
            lookarounds: lookarounds.collect::<Result<_, Reason>>()?,
            automaton: builder.finish(),
            root,
            groups: tree.groups.len(),
            options,
            searcher: automaton::searcher(&tree.root),
        })
    }
}
