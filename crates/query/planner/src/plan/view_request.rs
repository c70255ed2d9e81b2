//! What a running scan requests from a system view: the columns that it reads, and restrictions on their values.

use catalog::ColumnId;
use functions::Expr;
use types::{Datum, SqlType};

use super::failure::keeps_value;
use super::key_range::{like_prefix, regex_prefix};
use super::view_key::ViewTest;

/// The default requests the whole view.
#[derive(Default)]
pub struct ViewRequest {
    /// The view may return NULL in the other columns. `None` stands for all.
    pub columns: Option<Vec<ColumnId>>,
    /// The view may leave out the rows that fail one of these.
    pub restrictions: Vec<(ColumnId, Restriction)>,
}

impl ViewRequest {
    /// Requests the whole rows that have `value` in `column`.
    pub fn equal(column: ColumnId, value: Datum) -> ViewRequest {
        ViewRequest { columns: None, restrictions: vec![(column, Restriction::Listed(vec![value]))] }
    }
}

/// The values that a column may have. NULL is never among them.
#[derive(Clone, Debug)]
pub enum Restriction {
    /// The values of an equality or a list.
    Listed(Vec<Datum>),
    /// The keys of the other input of a join.
    Joined(Vec<Datum>),
    /// The only text that a pattern matches.
    Matching(String),
    /// All texts that a pattern matches begin with this one.
    Prefix(String),
    NotNull,
    OnSearchPath,
}

impl Restriction {
    /// The restriction of a key whose operands have these values.
    pub fn of(test: ViewTest, operands: Vec<Datum>) -> Option<Restriction> {
        Some(match (test, &operands[..]) {
            (ViewTest::Equal | ViewTest::OneOf, _) | (_, [Datum::Null]) => Restriction::Listed(operands),
            (ViewTest::AnyOf, [Datum::Array(array)]) => Restriction::Listed(array.elements.clone()),
            (ViewTest::Like, [Datum::Text(pattern)]) => {
                Restriction::of_pattern(like_prefix(pattern), !has_wildcard(pattern))
            }
            (ViewTest::Regex, [Datum::Text(pattern)]) => {
                let prefix = regex_prefix(pattern).unwrap_or_default();
                Restriction::of_pattern(prefix.to_owned(), between_anchors(pattern) == Some(prefix))
            }
            (ViewTest::StartsWith, [Datum::Text(prefix)]) => Restriction::of_pattern(prefix.to_string(), false),
            (ViewTest::NotNull, _) => Restriction::NotNull,
            (ViewTest::OnSearchPath, _) => Restriction::OnSearchPath,
            (ViewTest::AnyOf | ViewTest::Like | ViewTest::Regex | ViewTest::StartsWith, _) => return None,
        })
    }

    fn of_pattern(prefix: String, is_whole: bool) -> Restriction {
        match (is_whole, prefix.is_empty()) {
            (true, _) => Restriction::Matching(prefix),
            (false, true) => Restriction::NotNull,
            (false, false) => Restriction::Prefix(prefix),
        }
    }
}

fn has_wildcard(like_pattern: &str) -> bool {
    let mut chars = like_pattern.chars();
    loop {
        match chars.next() {
            None => return false,
            Some('%' | '_') => return true,
            Some('\\') => _ = chars.next(),
            Some(_) => {}
        }
    }
}

/// The `text` of `^text$`, `^(text)$` or `^(?:text)$`.
fn between_anchors(regex: &str) -> Option<&str> {
    let inner = regex.strip_prefix('^')?.strip_suffix('$')?;
    let group = inner.strip_prefix("(?:").or_else(|| inner.strip_prefix('(')).and_then(|rest| rest.strip_suffix(')'));
    Some(group.unwrap_or(inner))
}

/// Whether values of this type are OIDs or texts that are equal only if they are identical.
pub fn is_restrictable(ty: SqlType) -> bool {
    use SqlType as T;
    let base = ty.base();
    (base.is_reg() || matches!(base, T::OID | T::NAME | T::TEXT | T::VARCHAR | T::CHAR))
        && ty.collation.is_deterministic()
}

/// The column that one side of a join key is, if the values of the `other` side can restrict it.
pub fn restricted_column(key: &Expr, other: &Expr) -> Option<usize> {
    match key {
        _ if !is_restrictable(key.ty()) || !is_restrictable(other.ty()) => None,
        Expr::Column { index, .. } => Some(*index),
        Expr::Cast { arg, .. } | Expr::Collate { arg, .. } if keeps_value(key) => restricted_column(arg, other),
        _ => None,
    }
}
