//! The edits that make a query of cluster version 9 valid in PostgreSQL.
//!
//! | version 9 accepted | it becomes |
//! | --- | --- |
//! | `SELECT x … GROUP BY x::int` | `GROUP BY (x::int, x)` |
//! | `SELECT DISTINCT k … JOIN b USING (k) ORDER BY a.k` | `ORDER BY k` |
//! | a recursive query whose first term has the only modifier, in `x` | `CASE WHEN false THEN NULL ELSE x END`, which keeps the name |
//! | `to_json('a' COLLATE "C")` | `to_json('a'::text COLLATE "C")` |
//!
//! The first two took a value for its cast to the base type, and a column of USING for that of one side. Such expressions have the
//! same *outline*: their tokens without casts, qualifiers and parentheses.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use catalog::{ColumnUse, Referent, StoredQuery};
use sqlstate::SqlError;
use types::quote_identifier;

use super::draft::{Draft, Edit, Token, new_tokens};

/// Longer expressions and type names are not found.
const EXPRESSION_TOKENS_MAX: usize = 200;
const TYPE_TOKENS_MAX: usize = 12;

/// An error of the binder that version 9 may not have raised.
pub(super) struct Failure {
    kind: FailureKind,
    message: String,
    /// The index of the token at which it points.
    token: Option<usize>,
}

enum FailureKind {
    Ungrouped,
    SortKey,
    Type,
}

impl Failure {
    pub fn of(error: &SqlError, text: &str) -> Option<Failure> {
        let kind = match error.state() {
            sqlstate::GROUPING_ERROR => FailureKind::Ungrouped,
            sqlstate::INVALID_COLUMN_REFERENCE | sqlstate::AMBIGUOUS_COLUMN => FailureKind::SortKey,
            sqlstate::DATATYPE_MISMATCH | sqlstate::UNDEFINED_FUNCTION | sqlstate::AMBIGUOUS_FUNCTION => {
                FailureKind::Type
            }
            _ => return None,
        };
        let token =
            syntax::tokens(text).ok()?.iter().position(|(at, _)| Some(syntax::position(text, *at)) == error.0.position);
        Some(Failure { kind, message: error.0.message.clone(), token })
    }

    /// Whether `edit` has removed the `earlier` failure, and has not caused this one.
    pub fn is_beyond(&self, earlier: &Failure, edit: &Edit) -> bool {
        let written = edit.range.start..edit.range.start + edit.tokens.len();
        let before = |token: usize| if token < written.start { token } else { token - written.end + edit.range.end };
        !self.token.is_some_and(|token| written.contains(&token))
            && (self.token.map(before), &self.message) != (earlier.token, &earlier.message)
    }
}

/// The edits that may remove the failure, the best first.
pub(super) fn candidates(draft: &Draft<'_>, failure: &Failure) -> Vec<Edit> {
    match (&failure.kind, failure.token) {
        (FailureKind::Ungrouped, Some(token)) => added_group_keys(draft, token),
        (FailureKind::SortKey, token) => replaced_sort_keys(draft, token),
        (FailureKind::Type, Some(token)) => {
            typed_literals(draft, token).into_iter().chain(without_modifier(draft, token)).collect()
        }
        (FailureKind::Ungrouped | FailureKind::Type, None) => Vec::new(),
    }
}

/// A further key changes no group if the other keys determine it. Since the query was accepted, they determine an expression with
/// the outline of a key, or else the primary key of the column's table, and thereby the column.
fn added_group_keys(draft: &Draft<'_>, token: usize) -> Vec<Edit> {
    let names_after = (token + 1..).step_by(2).take_while(|dot| draft.is(*dot, &["."])).count();
    let column = token..token + 2 * names_after + 1;
    let (mut items, column_text) = (items(draft), format!(" {} ", draft.text(column.clone())));
    items.sort_by_key(|item| !is_in_group_by(draft, item.start));
    let expressions = (0..draft.tokens.len()).flat_map(|start| expressions_at(draft, start));
    // Each expression with the column, and each key of the same outline, with the length of that.
    let mut matches = Vec::new();
    for expr in expressions.filter(|expr| format!(" {} ", draft.text(expr.clone())).contains(&column_text)) {
        let keys = items.iter().filter(|key| are_alike(draft, key, &expr));
        matches.extend(keys.map(|key| (outline(draft, key).len(), expr.clone(), key)));
    }
    matches.sort_by_key(|(words, expr, _)| (Reverse(*words), Reverse(expr.len())));
    let longest = matches.first().map_or(0, |(words, ..)| *words);
    // A mere part of a key would divide its groups.
    matches.retain(|(words, _, key)| *words == longest || is_in_group_by(draft, key.start));
    let mut edits: Vec<Edit> =
        matches.into_iter().flat_map(|(_, expr, key)| added_key(draft, Some(key), &draft.tokens[expr])).collect();
    if longest > 1 {
        return edits;
    }
    // A key that stands for one column may be the primary key, under the name of its table.
    let tables: BTreeSet<&str> =
        columns_at(draft, token).iter().filter_map(|column| column.qualifier.as_deref()).collect();
    for key in &items {
        let [name] = &outline(draft, key)[..] else { continue };
        for table in &tables {
            edits.extend(added_key(draft, Some(key), &new_tokens(&format!("{}.{name}", quote_identifier(table)))));
        }
    }
    edits.extend(added_key(draft, None, &draft.tokens[column]));
    edits
}

/// Adds a key beside `equal`, so that it is in the same grouping sets. If GROUP BY does not spell that out, and there are no
/// grouping sets, the key may belong to any GROUP BY of the query.
fn added_key(draft: &Draft<'_>, equal: Option<&Range<usize>>, key: &[Token]) -> Vec<Edit> {
    let [open, comma, close] = ["(", ",", ")"].map(new_tokens);
    if let Some(equal) = equal.filter(|equal| is_in_group_by(draft, equal.start)) {
        let tokens = [&open, &draft.tokens[equal.clone()], &comma, key, &close].concat();
        return vec![Edit { range: equal.clone(), tokens }];
    }
    let all = 0..draft.tokens.len();
    if all.clone().any(|at| draft.is(at, &["rollup", "cube", "sets"]) && draft.is(at + 1, &["("])) {
        return Vec::new();
    }
    let clauses = all.filter(|at| draft.is(*at, &["group"]) && draft.is(at + 1, &["by"]));
    let starts = clauses.map(|at| at + 2 + usize::from(draft.is(at + 2, &["all", "distinct"])));
    starts.map(|start| Edit { range: start..start, tokens: [key, &comma].concat() }).collect()
}

/// The failure points at a sort key or at an aggregate. That of DISTINCT ON has no position.
fn replaced_sort_keys(draft: &Draft<'_>, token: Option<usize>) -> Vec<Edit> {
    let is_distinct_on = |at: &usize| draft.is(*at, &["distinct"]) && draft.is(at + 1, &["on"]);
    let suspects: Vec<Range<usize>> = match token {
        Some(token) => vec![call_at(draft, token)],
        None => (0..draft.tokens.len()).filter(is_distinct_on).map(|at| call_at(draft, at + 1)).collect(),
    };
    let (items, mut edits) = (items(draft), Vec::new());
    for key in items.iter().rev().filter(|key| suspects.iter().any(|it| it.start < key.end && key.start < it.end)) {
        let equal = items.iter().filter(|other| are_alike(draft, key, other));
        edits.extend(equal.map(|other| Edit { range: key.clone(), tokens: draft.tokens[other.clone()].to_vec() }));
    }
    edits
}

/// Casts the literals with COLLATE in the call at `token` to `text`.
fn typed_literals(draft: &Draft<'_>, token: usize) -> Option<Edit> {
    let (range, mut tokens, mut is_after_literal) = (call_at(draft, token), Vec::new(), false);
    for at in range.clone() {
        if is_after_literal && draft.is(at, &["collate"]) {
            tokens.extend(new_tokens("::text"));
        }
        if !draft.is(at, &[")"]) {
            is_after_literal = draft.is(at, &["null"]) || draft.tokens[at].text.ends_with(['\'', '$']);
        }
        tokens.push(draft.tokens[at].clone());
    }
    (tokens.len() > range.len()).then_some(Edit { range, tokens })
}

/// Removes the modifier from the output of a query that begins at `token`, or from all columns of a star.
fn without_modifier(draft: &Draft<'_>, token: usize) -> Option<Edit> {
    let case =
        |value: &[Token]| [&new_tokens("CASE WHEN false THEN NULL ELSE")[..], value, &new_tokens("END")].concat();
    let Some(Referent::Star(columns)) = draft.referent(token) else {
        let range = items(draft).into_iter().find(|item| item.contains(&token))?;
        return Some(Edit { tokens: case(&draft.tokens[range.clone()]), range });
    };
    let outputs = columns.iter().map(|column| {
        let table = column.qualifier.iter().filter(|it| !StoredQuery::is_join_qualifier(it));
        let names: Vec<String> = table.chain([&column.name]).map(|name| quote_identifier(name)).collect();
        case(&new_tokens(&names.join(".")))
    });
    let star = (token..draft.tokens.len()).find(|at| draft.is(*at, &["*"]))?;
    Some(Edit { range: token..star + 1, tokens: outputs.collect::<Vec<_>>().join(&new_tokens(",")[..]) })
}

fn columns_at<'q>(draft: &Draft<'q>, token: usize) -> &'q [ColumnUse] {
    match draft.referent(token) {
        Some(Referent::Column(column)) => std::slice::from_ref(column),
        Some(Referent::Star(columns)) => columns,
        _ => &[],
    }
}

/// Whether two expressions differ only in what their outlines leave out.
fn are_alike(draft: &Draft<'_>, a: &Range<usize>, b: &Range<usize>) -> bool {
    outline(draft, a) == outline(draft, b) && draft.text(a.clone()) != draft.text(b.clone())
}

fn outline(draft: &Draft<'_>, range: &Range<usize>) -> Vec<String> {
    let (mut words, mut at) = (Vec::new(), range.start);
    while at < range.end {
        let text = &draft.tokens[at].text;
        if draft.is(at, &["::", "as"]) {
            let mut ends = (at + 2..=range.end.min(at + TYPE_TOKENS_MAX)).rev();
            at = ends.find(|end| syntax::parse_type(&draft.text(at + 1..*end)).is_ok()).unwrap_or(at + 1);
            continue;
        }
        if !draft.is(at, &["(", ")", ".", "cast"]) && !draft.is(at + 1, &["."]) {
            words.push(if text.contains(['\'', '"']) { text.clone() } else { text.to_ascii_lowercase() });
        }
        at += 1;
    }
    words
}

/// The whole expressions in all lists, such as outputs, arguments and keys, by their start.
fn items(draft: &Draft<'_>) -> Vec<Range<usize>> {
    let starts =
        (1..draft.tokens.len()).filter(|at| draft.is(at - 1, &["(", ")", ",", "select", "distinct", "all", "by"]));
    starts.filter_map(|start| expressions_at(draft, start).pop()).collect()
}

/// The expressions that begin at `start`, the shortest first.
fn expressions_at(draft: &Draft<'_>, start: usize) -> Vec<Range<usize>> {
    let (mut found, mut depth) = (Vec::new(), 0);
    if start.checked_sub(1).is_some_and(|before| draft.is(before, &[".", "::"])) {
        return found;
    }
    for end in start + 1..=draft.tokens.len().min(start + EXPRESSION_TOKENS_MAX) {
        depth += nesting(draft, end - 1);
        if depth < 0 || depth == 0 && draft.is(end - 1, &[","]) {
            break;
        }
        if depth == 0 && !draft.is(end, &[".", "("]) && syntax::parse_expression(&draft.text(start..end)).is_ok() {
            found.push(start..end);
        }
    }
    found
}

/// The token, with the parentheses that follow it.
fn call_at(draft: &Draft<'_>, token: usize) -> Range<usize> {
    let (mut end, mut depth) = (token + 1, 0);
    while draft.is(end, &["."]) {
        end += 2;
    }
    while end < draft.tokens.len() && (depth > 0 || draft.is(end, &["("])) {
        depth += nesting(draft, end);
        end += 1;
    }
    token..end
}

fn is_in_group_by(draft: &Draft<'_>, token: usize) -> bool {
    let mut depth = 0;
    let clause = (0..token).rev().find(|at| {
        // It counts only the parentheses that close before the token.
        depth = (depth - nesting(draft, *at)).max(0);
        depth == 0 && draft.is(*at, &["select", "from", "group", "having", "window", "order", "limit", "offset"])
    });
    clause.is_some_and(|at| draft.is(at, &["group"]) && draft.is(at + 1, &["by"]))
}

fn nesting(draft: &Draft<'_>, token: usize) -> i32 {
    i32::from(draft.is(token, &["(", "["])) - i32::from(draft.is(token, &[")", "]"]))
}
