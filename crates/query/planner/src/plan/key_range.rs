//! The part of an index that a scan reads.
//!
//! The expressions refer to no column of the scan itself: only to constants, parameters and, in a `LookupJoin`, the outer
//! row. They are evaluated when the scan starts, and need not have the type of the index column ([`Conversion`]).

use functions::Expr;
use functions::inverted::{OperatorClass, Query};
use keyspace::IndexId;
use sqlstate::SqlResult;
use types::range_keys::RangeRelation;
use types::{Datum, EvalContext, FunctionId, SqlType};

use super::Scan;

#[derive(Clone, Debug)]
pub enum KeyRanges {
    All,
    /// They may overlap: the executor sorts and merges them.
    Some(Vec<KeyRange>),
    /// Of the primary index: the rows that any of these scans finds. Each returns the primary key's columns. The filter
    /// must hold all conditions, since the executor may read more rows.
    Union(Vec<Scan>),
    /// Like `Union`, but returns only the rows that all of these scans find.
    Intersection(Vec<Scan>),
    /// Of the primary index: the rows that a search of inverted indexes finds. The filter must hold all conditions.
    Inverted(Box<InvertedSearch>),
    /// Of the primary index: the rows of a spatial or vector index, in the ascending order of the term's function, which is a distance.
    Nearest(Box<InvertedTerm>),
    /// Of the primary index: the rows with these `ctid`s, or arrays of them. The filter must hold all conditions.
    Ctids(Vec<Expr>),
}

impl KeyRanges {
    /// Whether a vector index lists the rows, which can miss some.
    pub fn is_approximate(&self) -> bool {
        matches!(self, KeyRanges::Nearest(term) if matches!(term.class, OperatorClass::Vector(_)))
    }
}

/// Describes a superset of the wanted rows.
#[derive(Clone, Debug)]
pub enum InvertedSearch {
    Term(InvertedTerm),
    Intersection(Vec<InvertedSearch>),
    Union(Vec<InvertedSearch>),
}

/// The rows for which `function(key part, operand)` can be true.
#[derive(Clone, Debug)]
pub struct InvertedTerm {
    pub index: IndexId,
    /// The position of the key part in the index.
    pub part: usize,
    pub class: OperatorClass,
    pub function: FunctionId,
    pub operand: Expr,
    /// The operand is the array of an ANY.
    pub is_any: bool,
    /// A value that the [group column](super::write::group_column) must equal. Without it, all groups are searched.
    pub group: Option<Expr>,
    /// For a vector search: conditions that the consumer applies to its rows, with NULL in place of the indexed value. Those that
    /// bound the distance end the search.
    pub distance_tests: Vec<Expr>,
}

/// The posting lists for a longer array would take too much memory.
const ANY_ELEMENTS_MAX: usize = 10_000;

impl InvertedTerm {
    /// The entries to look for, given the value of the operand.
    pub fn query(&self, operand: &Datum, eval: &EvalContext<'_>) -> SqlResult<Query> {
        match operand {
            Datum::Array(array) if self.is_any && array.elements.len() > ANY_ELEMENTS_MAX => Ok(Query::All),
            Datum::Array(array) if self.is_any => {
                let ty = array.element.with_collation(self.operand.ty().collation);
                let each = array.elements.iter().map(|value| self.class.query(self.function, value, ty, eval));
                each.collect::<SqlResult<Vec<Query>>>().map(Query::Or)
            }
            _ => self.class.query(self.function, operand, self.operand.ty(), eval),
        }
    }
}

impl InvertedSearch {
    /// From left to right.
    pub fn terms(&self) -> Vec<&InvertedTerm> {
        match self {
            InvertedSearch::Term(term) => vec![term],
            InvertedSearch::Intersection(parts) | InvertedSearch::Union(parts) => {
                parts.iter().flat_map(Self::terms).collect()
            }
        }
    }

    pub fn terms_mut(&mut self) -> Vec<&mut InvertedTerm> {
        match self {
            InvertedSearch::Term(term) => vec![term],
            InvertedSearch::Intersection(parts) | InvertedSearch::Union(parts) => {
                parts.iter_mut().flat_map(Self::terms_mut).collect()
            }
        }
    }
}

/// Given values in the leading columns of the index, then optionally bounds on the next column.
#[derive(Clone, Debug, Default)]
pub struct KeyRange {
    pub equal: Vec<KeyMatch>,
    /// All of them hold. Each excludes NULL.
    pub bounds: Vec<KeyBound>,
    /// A value that the column of the index's [buckets](catalog::Buckets) must equal, if `equal` does not fix that column. It
    /// selects one bucket, and the filter tests the condition.
    pub home: Option<Expr>,
}

#[derive(Clone, Debug)]
pub enum KeyMatch {
    /// `= value`
    Value(Expr),
    /// `IN (list)`
    OneOf(Vec<Expr>),
    /// `= ANY (array)`
    AnyOf(Expr),
    /// `IS NULL`
    Null,
    /// Any value, which makes the scan a skip scan. The filter must hold all conditions, since the executor may read more rows.
    Any,
}

#[derive(Clone, Debug)]
pub enum KeyBound {
    Lower {
        value: Expr,
        inclusive: bool,
    },
    Upper {
        value: Expr,
        inclusive: bool,
    },
    /// Texts that begin with the fixed prefix of this LIKE pattern.
    Like(Expr),
    /// The same for a regular expression.
    Regex(Expr),
    StartsWith(Expr),
    /// The networks that contain or equal the value, and optionally those within it.
    Supernets {
        value: Expr,
        with_subnets: bool,
    },
    /// A superset of the ranges that are so related to the value. The key part is stored as [`types::range_keys`], and has
    /// no other kind of bound. Of several such bounds only the first is used.
    Range {
        relation: RangeRelation,
        value: Expr,
    },
    NotNull,
}

impl KeyBound {
    /// The pattern of a bound that fixes the prefix of a text.
    pub fn pattern(&self) -> Option<&Expr> {
        match self {
            KeyBound::Like(pattern) | KeyBound::Regex(pattern) | KeyBound::StartsWith(pattern) => Some(pattern),
            _ => None,
        }
    }

    /// The prefix that it fixes if its pattern has this value.
    pub fn prefix(&self, pattern: &str) -> String {
        match self {
            KeyBound::Like(_) => like_prefix(pattern),
            KeyBound::Regex(_) => regex_prefix(pattern).unwrap_or_default().to_owned(),
            KeyBound::StartsWith(_) => pattern.to_owned(),
            _ => String::new(),
        }
    }
}

/// How a value of one type is located among the keys of a column of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conversion {
    /// Both types have the same key encoding, as all integer types do.
    None,
    /// The value equals one value of the column's type or lies between two, as 2.5 does among integers.
    Rounded,
    /// The column holds local times and the value is an instant. Around a change of the zone's offset their orders differ,
    /// so the range is widened there and its rows must be filtered.
    Widened,
}

impl Conversion {
    /// `None` if the order of the keys does not help to compare the column with such a value.
    pub fn between(column: SqlType, value: SqlType) -> Option<Conversion> {
        use SqlType as T;
        Some(match (column.base(), value.base()) {
            (T::INT2 | T::INT4 | T::INT8, T::INT2 | T::INT4 | T::INT8)
            | (T::FLOAT4 | T::FLOAT8, T::FLOAT4 | T::FLOAT8)
            | (T::TEXT | T::VARCHAR | T::NAME, T::TEXT | T::VARCHAR | T::NAME)
            | (T::CIDR, T::INET)
            | (T::OID, T::REGCLASS | T::REGTYPE | T::REGPROC | T::REGPROCEDURE | T::REGNAMESPACE | T::REGROLE) => {
                Conversion::None
            }
            (column, T::OID) if column.is_reg() => Conversion::None,
            // A bigint column does not qualify for floats: several bigints equal the same double.
            (T::INT2 | T::INT4 | T::INT8, T::NUMERIC)
            | (T::INT2 | T::INT4, T::FLOAT4 | T::FLOAT8)
            | (T::DATE, T::TIMESTAMP)
            | (T::TIMESTAMP, T::DATE)
            | (T::TIMESTAMPTZ, T::DATE | T::TIMESTAMP) => Conversion::Rounded,
            (T::DATE | T::TIMESTAMP, T::TIMESTAMPTZ) => Conversion::Widened,
            (column, value) if column == value && types::keys::is_sortable(column) => Conversion::None,
            _ => return None,
        })
    }
}

/// The text that everything matching a LIKE pattern begins with.
pub fn like_prefix(pattern: &str) -> String {
    let mut prefix = String::new();
    let mut chars = pattern.chars();
    loop {
        match chars.next() {
            Some('%' | '_') | None => return prefix,
            Some('\\') => prefix.extend(chars.next()),
            Some(plain) => prefix.push(plain),
        }
    }
}

/// A text that every match of an anchored regular expression begins with.
pub(super) fn regex_prefix(pattern: &str) -> Option<&str> {
    let rest = pattern.strip_prefix('^').filter(|rest| !rest.contains('|'))?;
    // SIMILAR TO puts one group around its pattern.
    let group = rest.strip_prefix("(?:").or_else(|| rest.strip_prefix('(')).and_then(|rest| rest.strip_suffix(")$"));
    let rest = group.filter(|inner| !inner.contains(')')).unwrap_or(rest);
    let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && !" -/:@_".contains(it)).unwrap_or(rest.len());
    // A quantifier may make the last character optional, also behind a comment in parentheses.
    let is_optional = rest[end..].starts_with(['*', '+', '?', '{', '(']);
    Some(&rest[..end.checked_sub(usize::from(is_optional))?])
}

impl KeyRange {
    /// Whether the range is the whole index.
    pub fn is_whole(&self) -> bool {
        self.equal.is_empty() && self.bounds.is_empty()
    }
}
