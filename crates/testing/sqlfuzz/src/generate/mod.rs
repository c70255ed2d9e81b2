//! Generates random statements whose results SQL determines.
//!
//! [`Round`] decides what kind of statement comes next. A [`Generator`] builds one statement; its grammar is spread
//! over the modules below, one for each part of SQL.

mod additions;
mod aggregate;
mod alter;
mod constant;
mod ddl;
mod derived;
mod dml;
mod expression;
mod from;
mod operations;
mod point;
mod policy;
mod predicate;
mod query;
mod random;
mod round;
mod scenario;
mod schema;
mod scope;
mod sequence;
mod spatial;
mod table_features;
mod text_search;
mod types;
mod window;
mod with;

use random::Random;
pub use round::Round;
use schema::{LARGE_SCAN, Schema};

use crate::sql::{Sql, Tag};
use crate::statement::{Kind, Latitude, Parameter, Statement};

const CARDINALITY_VIOLATION: &str = "21000";
const OUT_OF_RANGE: &str = "22003";
const DIVISION_BY_ZERO: &str = "22012";
const STRING_TOO_LONG: &str = "22001";
const INVALID_PARAMETER: &str = "22023";
const INVALID_TEXT: &str = "22P02";
const DATA_EXCEPTION: &str = "22000";
const ARRAY_SUBSCRIPT_ERROR: &str = "2202E";
const CHECK_VIOLATION: &str = "23514";
const UNIQUE_VIOLATION: &str = "23505";
const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// The state of one statement under construction.
struct Generator<'a> {
    random: &'a mut Random,
    schema: &'a Schema,
    /// How many more table scans the statement may contain. Without an optimiser, time is exponential in them.
    scans: usize,
    /// Whether expressions may raise errors that depend on the plan.
    fallible: bool,
    /// `Some` if constants may become parameters.
    parameters: Option<Vec<Parameter>>,
    latitude: Latitude,
    tags: u32,
    aliases: usize,
}

impl<'a> Generator<'a> {
    fn new(random: &'a mut Random, schema: &'a Schema) -> Generator<'a> {
        Generator {
            // A large table may be combined with a small one, but not with itself.
            scans: if schema.is_large() { LARGE_SCAN + 1 } else { random.between(2, 4) },
            random,
            schema,
            fallible: false,
            parameters: None,
            latitude: Latitude::default(),
            tags: 0,
            aliases: 0,
        }
    }

    fn finish(self, kind: Kind, sql: Sql) -> Statement {
        Statement {
            parameters: self.parameters.unwrap_or_default(),
            latitude: self.latitude,
            ..Statement::new(kind, sql)
        }
    }

    fn tag(&mut self) -> Tag {
        self.tags += 1;
        Tag(self.tags)
    }

    fn alias(&mut self, prefix: &str) -> String {
        self.aliases += 1;
        format!("{prefix}{}", self.aliases)
    }

    fn removable(&mut self, sql: Sql) -> Sql {
        sql.removable(self.tag())
    }

    /// A removable clause with the given chance in percent, or else nothing.
    fn maybe(&mut self, chance: usize, build: impl FnOnce(&mut Self) -> Sql) -> Sql {
        if !self.random.percent(chance) {
            return Sql::empty();
        }
        let clause = build(self);
        self.removable(clause)
    }

    /// A comma-separated list of `low` to `high` removable items.
    fn list(&mut self, low: usize, high: usize, mut build: impl FnMut(&mut Self) -> Sql) -> Sql {
        let length = self.random.between(low, high);
        Sql::commas((0..length).map(|_| self.maybe(100, &mut build)))
    }

    fn may_raise(&mut self, code: &'static str) {
        self.latitude.plan_dependent_errors.insert(code);
    }
}
