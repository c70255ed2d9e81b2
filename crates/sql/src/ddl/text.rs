//! Changing names within SQL text that the catalog keeps: the text stays as its author wrote it, except for the names.

use crate::ddl::walk::{self, Part};
use catalog::SqlResult;
use catalog::quote::{quote_ident, quote_literal};
use syntax::ast::{At, Expr, ExprKind, Name, ObjectName, Query};
use syntax::parse_expression;

/// A place in the text of a query that names a relation.
pub enum RelationName<'a> {
    From {
        name: &'a ObjectName,
        has_alias: bool,
    },
    /// The text of a `regclass` literal.
    Literal(&'a str),
}

/// One name's place in a text and what is to stand there.
struct Edit {
    at: usize,
    length: usize,
    replacement: String,
}

/// Replaces each reference to the column `from` in the text of an expression over its table.
pub fn rename_column(text: &str, expr: &Expr, from: &str, to: &str) -> String {
    let mut edits = Vec::new();
    walk::column_names(expr, &mut |name: &Name| {
        if name.text == from {
            edits.push(edit(text, name, quote_ident(to)));
        }
    });
    apply(text, edits)
}

/// The text of an expression over one table without the table's name before its columns, so that it can be renamed.
pub fn unqualify_columns(text: &str) -> SqlResult<String> {
    let mut edits = Vec::new();
    walk::expressions(&parse_expression(text)?, &mut |expr| edits.extend(without_qualifier(expr)));
    Ok(apply(text, edits))
}

/// Replaces the `regclass` literals in the text of an expression. `change` gets and returns the text between the quotes.
pub fn change_relation_literals(text: &str, mut change: impl FnMut(&str) -> Option<String>) -> SqlResult<String> {
    let mut edits = Vec::new();
    walk::expressions(&parse_expression(text)?, &mut |expr| {
        if let Some((name, at)) = walk::relation_literal(expr) {
            edits.extend(change(name).and_then(|new| literal_edit(text, name, at, &new)));
        }
    });
    Ok(apply(text, edits))
}

/// A quoted literal and its position.
pub struct Literal {
    pub text: String,
    at: At,
}

impl Literal {
    fn of(expr: &Expr) -> Option<Literal> {
        let ExprKind::Text(text) = &expr.kind else { return None };
        Some(Literal { text: text.clone(), at: expr.at })
    }
}

pub fn expression_literals(text: &str) -> SqlResult<Vec<Literal>> {
    let mut literals = Vec::new();
    walk::expressions(&parse_expression(text)?, &mut |expr| literals.extend(Literal::of(expr)));
    Ok(literals)
}

pub fn query_literals(query: &Query) -> Vec<Literal> {
    let mut literals = Vec::new();
    walk::query_parts(query, &mut |part| {
        if let Part::Expr(expr) = part {
            literals.extend(Literal::of(expr));
        }
    });
    literals
}

/// Replaces quoted literals. `change` gets and returns the text between the quotes.
pub fn change_literals(text: &str, literals: &[Literal], change: impl Fn(&str) -> Option<String>) -> String {
    let edit = |literal: &Literal| literal_edit(text, &literal.text, literal.at, &change(&literal.text)?);
    apply(text, literals.iter().filter_map(edit).collect())
}

/// Replaces names of relations in the text of a query with what `change` returns.
pub fn change_relations(text: &str, query: &Query, change: impl FnMut(RelationName<'_>) -> Option<String>) -> String {
    apply(text, relation_edits(text, query, change))
}

/// The same, and in the place of each `*` or `t.*` what it stands for: `stars` has where they begin.
pub fn settle(
    text: &str,
    query: &Query,
    stars: Vec<(At, String)>,
    change: impl FnMut(RelationName<'_>) -> Option<String>,
) -> String {
    let mut edits = relation_edits(text, query, change);
    for (at, columns) in stars {
        let at = at as usize;
        let rest = text.get(at..).unwrap_or_default();
        if let Some(length) = star_length(rest) {
            // `SELECT*FROM t` needs no spaces.
            let is_apart = |c: char| c.is_whitespace() || "(),;".contains(c);
            let before = if text[..at].ends_with(is_apart) { "" } else { " " };
            let after = if rest[length..].chars().next().is_none_or(is_apart) { "" } else { " " };
            edits.push(Edit { at, length, replacement: format!("{before}{columns}{after}") });
        } else if rest.get(..TABLE.len()).is_some_and(|word| word.eq_ignore_ascii_case(TABLE)) {
            edits.push(Edit { at, length: TABLE.len(), replacement: format!("SELECT {columns} FROM") });
        }
    }
    apply(text, edits)
}

/// `TABLE t` is `SELECT * FROM t`.
const TABLE: &str = "TABLE";

/// Of `*`, or of names with dots between and behind them, and a star.
fn star_length(text: &str) -> Option<usize> {
    let mut rest = text;
    while !rest.starts_with('*') {
        let length = match rest.strip_prefix('"') {
            Some(quoted) => 1 + quoted_length(quoted),
            None => rest.find(|c: char| !(c.is_alphanumeric() || c == '_' || c == '$'))?,
        };
        rest = rest[length..].strip_prefix('.')?.trim_start();
    }
    Some(text.len() - rest.len() + 1)
}

fn relation_edits(text: &str, query: &Query, mut change: impl FnMut(RelationName<'_>) -> Option<String>) -> Vec<Edit> {
    let mut edits = Vec::new();
    walk::query_parts(query, &mut |part| match part {
        Part::Relation { name, alias } => {
            if let Some(replacement) = change(RelationName::From { name, has_alias: alias.is_some() }) {
                let start = name.at() as usize;
                let last = edit(text, &name.name, String::new());
                edits.push(Edit { at: start, length: last.at + last.length - start, replacement });
            }
        }
        Part::Expr(expr) => {
            if let Some((name, at)) = walk::relation_literal(expr) {
                edits.extend(change(RelationName::Literal(name)).and_then(|new| literal_edit(text, name, at, &new)));
            }
        }
        Part::Join(_) => {}
    });
    edits
}

/// Shortens a column reference to the column's name.
fn without_qualifier(expr: &Expr) -> Option<Edit> {
    let ExprKind::Column(names) = &expr.kind else { return None };
    let [first, .., last] = &names[..] else { return None };
    Some(Edit { at: first.at as usize, length: (last.at - first.at) as usize, replacement: String::new() })
}

/// `None` if the literal is not written in plain quotes.
fn literal_edit(text: &str, old: &str, at: At, new: &str) -> Option<Edit> {
    let (at, written) = (at as usize, quote_literal(old));
    text.get(at..)?.starts_with(&written).then(|| Edit { at, length: written.len(), replacement: quote_literal(new) })
}

fn edit(text: &str, name: &Name, replacement: String) -> Edit {
    let at = name.at as usize;
    let token = text.get(at..).unwrap_or_default();
    let length = match token.strip_prefix('"') {
        Some(quoted) => 1 + quoted_length(quoted),
        None => token.find(|c: char| !(c.is_alphanumeric() || c == '_' || c == '$')).unwrap_or(token.len()),
    };
    Edit { at, length, replacement }
}

/// Up to and with the closing quote.
fn quoted_length(quoted: &str) -> usize {
    let bytes = quoted.as_bytes();
    let mut at = 0;
    while at < bytes.len() {
        if bytes[at] == b'"' {
            if bytes.get(at + 1) != Some(&b'"') {
                return at + 1;
            }
            at += 1;
        }
        at += 1;
    }
    bytes.len()
}

fn apply(text: &str, mut edits: Vec<Edit>) -> String {
    edits.sort_by_key(|edit| edit.at);
    edits.dedup_by_key(|edit| edit.at);
    let mut out = String::with_capacity(text.len() + 16);
    let mut done = 0;
    for edit in edits {
        out.push_str(&text[done..edit.at]);
        out.push_str(&edit.replacement);
        done = edit.at + edit.length;
    }
    out.push_str(&text[done..]);
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use syntax::ast::{Binary, ExprKind, OperatorName};

    #[test]
    fn stars_have_an_end() {
        let length = |text| star_length(text);
        assert_eq!((length("* from t"), length("t.* from"), length("\"a *\". t .*")), (Some(1), Some(3), None));
        assert_eq!((length("s.\"a\"\"b\".*, 1"), length("TABLE t")), (Some(10), None));
    }

    #[test]
    fn only_the_names_change() {
        // "a B" + é.a > "é"
        let text = "\"a B\" + é.a > \"é\"";
        let column = |names: &[(&str, u32)]| {
            Expr::new(ExprKind::Column(names.iter().map(|(name, at)| Name::new(*name, *at)).collect()), names[0].1)
        };
        let binary = |left, right| {
            let operator = OperatorName::plain("+");
            Expr::new(ExprKind::Binary(Box::new(Binary { operator, left, right })), 0)
        };
        let expr = binary(binary(column(&[("a B", 0)]), column(&[("é", 8), ("a", 11)])), column(&[("é", 15)]));
        assert_eq!(rename_column(text, &expr, "a B", "c"), "c + é.a > \"é\"");
        assert_eq!(rename_column(text, &expr, "a", "select"), "\"a B\" + é.\"select\" > \"é\"");
        assert_eq!(rename_column(text, &expr, "é", "x"), "\"a B\" + é.a > x");
        assert_eq!(rename_column(text, &expr, "b", "x"), text);
    }
}
