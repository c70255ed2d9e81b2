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
//! same words in their [`Outline`].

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
/// the words of a key, or else the primary key of the column's table, and thereby the column.
fn added_group_keys(draft: &Draft<'_>, token: usize) -> Vec<Edit> {
    let column = name_at(draft, token);
    let (mut items, column_text) = (items(draft), format!(" {} ", draft.text(column.clone())));
    items.sort_by_key(|item| group_by_of(draft, item.start).is_none());
    let mut around: Vec<Range<usize>> =
        (0..draft.tokens.len()).flat_map(|start| expressions_at(draft, start)).collect();
    around.retain(|range| format!(" {} ", draft.text(range.clone())).contains(&column_text));
    around.sort_by_cached_key(|range| Reverse(outline(draft, range).words.len()));

    let (mut edits, mut longest) = (Vec::new(), 0);
    for expr in around {
        let words = outline(draft, &expr).words.len();
        // A mere part of a key would divide its groups.
        let is_part = words < longest;
        let (keys, others): (Vec<_>, Vec<_>) =
            alike(draft, &items, &expr).into_iter().partition(|item| group_by_of(draft, item.start).is_some());
        for key in keys.iter().chain(others.iter().filter(|_| !is_part)) {
            if has_grouping_sets(draft) && has_rival(draft, key, &keys, &expr) {
                return edits;
            }
            longest = longest.max(words);
            edits.extend(added_key(draft, &items, Some(key), &draft.tokens[expr.clone()]));
        }
    }
    if longest > 1 {
        return edits;
    }
    // A key that stands for one column may be the primary key, under the name of its table.
    let tables: BTreeSet<&str> =
        columns_at(draft, token).iter().filter_map(|column| column.qualifier.as_deref()).collect();
    for key in &items {
        let words = outline(draft, key).words;
        let [name] = &words[..] else { continue };
        for table in &tables {
            let qualified = new_tokens(&format!("{}.{name}", quote_identifier(table)));
            edits.extend(added_key(draft, &items, Some(key), &qualified));
        }
    }
    edits.extend(added_key(draft, &items, None, &draft.tokens[column]));
    edits
}

/// Adds a key beside each copy of `equal` in its clause, so that it is in the same grouping sets. If GROUP BY does not spell that
/// out, and there are no grouping sets, the key may belong to any GROUP BY of the query.
fn added_key(draft: &Draft<'_>, items: &[Range<usize>], equal: Option<&Range<usize>>, key: &[Token]) -> Vec<Edit> {
    let [open, comma, close] = ["(", ",", ")"].map(new_tokens);
    if let Some(equal) = equal
        && let Some(clause) = group_by_of(draft, equal.start)
    {
        let (wanted, mut tokens, mut end) = (outline(draft, equal), Vec::new(), clause);
        for item in items.iter().filter(|item| group_by_of(draft, item.start) == Some(clause)) {
            if item.start >= end && outline(draft, item) == wanted {
                let (before, copy) = (&draft.tokens[end..item.start], &draft.tokens[item.clone()]);
                tokens.extend([before, &open, copy, &comma, key, &close].concat());
                end = item.end;
            }
        }
        return vec![Edit { range: clause..end, tokens }];
    }
    if has_grouping_sets(draft) {
        return Vec::new();
    }
    let clauses = (0..draft.tokens.len()).filter(|at| draft.is(*at, &["group"]) && draft.is(at + 1, &["by"]));
    let starts = clauses.map(|at| at + 2 + usize::from(draft.is(at + 2, &["all", "distinct"])));
    starts.map(|start| Edit { range: start..start, tokens: [key, &comma].concat() }).collect()
}

fn has_grouping_sets(draft: &Draft<'_>) -> bool {
    (0..draft.tokens.len()).any(|at| draft.is(at, &["rollup", "cube", "sets"]) && draft.is(at + 1, &["("]))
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
        let found = alike(draft, &items, key);
        let mut equal: Vec<_> = found.iter().take_while(|it| !has_rival(draft, it, &found, key)).cloned().collect();
        // A star does not spell its columns out.
        if equal.len() == found.len() && outline(draft, key).words.len() == 1 {
            equal.push(name_at(draft, key.start));
        }
        edits.extend(equal.into_iter().map(|other| Edit { range: key.clone(), tokens: draft.tokens[other].to_vec() }));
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

/// The items that have the words of `expr` in another spelling, the likeliest to have its value first.
fn alike(draft: &Draft<'_>, items: &[Range<usize>], expr: &Range<usize>) -> Vec<Range<usize>> {
    let (own, text, mut found) = (outline(draft, expr), draft.text(expr.clone()), items.to_vec());
    found.retain(|item| outline(draft, item).words == own.words && draft.text(item.clone()) != text);
    found.sort_by_cached_key(|item| outline(draft, item).distance(&own));
    found
}

/// Whether one of `others` has other casts than `item`, and is as likely to have the value of `expr`. Only the types could decide.
fn has_rival(draft: &Draft<'_>, item: &Range<usize>, others: &[Range<usize>], expr: &Range<usize>) -> bool {
    let (item, expr) = (outline(draft, item), outline(draft, expr));
    let mut others = others.iter().map(|other| outline(draft, other));
    others.any(|other| other.casts != item.casts && other.distance(&expr) == item.distance(&expr))
}

#[derive(Default, PartialEq, Eq)]
struct Outline {
    /// The tokens without casts, qualifiers and parentheses.
    words: Vec<String>,
    qualifiers: BTreeSet<String>,
    casts: BTreeSet<String>,
}

impl Outline {
    /// Equal values rarely name different tables or different types. More often one only omits what the other spells out.
    fn distance(&self, other: &Outline) -> (bool, bool, usize) {
        let conflict = |a: &BTreeSet<String>, b: &BTreeSet<String>| !a.is_subset(b) && !b.is_subset(a);
        let further_casts = self.casts.symmetric_difference(&other.casts).count();
        (conflict(&self.qualifiers, &other.qualifiers), conflict(&self.casts, &other.casts), further_casts)
    }
}

fn outline(draft: &Draft<'_>, range: &Range<usize>) -> Outline {
    let (mut outline, mut at) = (Outline::default(), range.start);
    while at < range.end {
        if draft.is(at, &["::", "as"]) {
            let mut ends = (at + 2..=range.end.min(at + TYPE_TOKENS_MAX)).rev();
            let end = ends.find(|end| syntax::parse_type(&draft.text(at + 1..*end)).is_ok()).unwrap_or(at + 1);
            outline.casts.insert(draft.text(at + 1..end).to_ascii_lowercase());
            at = end;
            continue;
        }
        let text = &draft.tokens[at].text;
        let word = match text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(name) => quote_identifier(&name.replace("\"\"", "\"")),
            None if text.contains(['\'', '"']) => text.clone(),
            None => text.to_ascii_lowercase(),
        };
        if draft.is(at + 1, &["."]) {
            outline.qualifiers.insert(word);
        } else if !draft.is(at, &["(", ")", ".", "cast"]) {
            outline.words.push(word);
        }
        at += 1;
    }
    outline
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

/// The token, with the names that follow it after dots.
fn name_at(draft: &Draft<'_>, token: usize) -> Range<usize> {
    let names_after = (token + 1..).step_by(2).take_while(|dot| draft.is(*dot, &["."])).count();
    token..token + 2 * names_after + 1
}

/// The name at the token, with the parentheses that follow it.
fn call_at(draft: &Draft<'_>, token: usize) -> Range<usize> {
    let (mut end, mut depth) = (name_at(draft, token).end, 0);
    while end < draft.tokens.len() && (depth > 0 || draft.is(end, &["("])) {
        depth += nesting(draft, end);
        end += 1;
    }
    token..end
}

/// The first token of the GROUP BY that has a key at `token`. An argument of a function is no key.
fn group_by_of(draft: &Draft<'_>, token: usize) -> Option<usize> {
    let mut depth = 0;
    let clause = (1..token).rev().find(|at| {
        let is_in_call = depth == 0
            && nesting(draft, *at) > 0
            && !draft.is(at - 1, &["by", "all", "distinct", "rollup", "cube", "sets", "(", ","]);
        // It counts only the parentheses that close before the token.
        depth = (depth - nesting(draft, *at)).max(0);
        is_in_call
            || depth == 0 && draft.is(*at, &["select", "from", "group", "having", "window", "order", "limit", "offset"])
    });
    clause.filter(|at| draft.is(*at, &["group"]) && draft.is(at + 1, &["by"]))
}

fn nesting(draft: &Draft<'_>, token: usize) -> i32 {
    i32::from(draft.is(token, &["(", "["])) - i32::from(draft.is(token, &[")", "]"]))
}
