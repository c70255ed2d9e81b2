//! `=`, `<>` and LIKE with a constant, on texts that are still encoded.

use functions::Expr;
use types::word::Kind;
use types::{Datum, FunctionId, stored};

use crate::column::Encoded;
use crate::{RowIndex, Words};

/// Literal parts with any text between them.
pub(super) struct TextPattern<'p> {
    parts: Vec<&'p str>,
    is_negated: bool,
}

impl<'p> TextPattern<'p> {
    /// What `function(text, operand)` tests; `None` for other functions, and for patterns with `_` or an escape.
    pub fn of(function: FunctionId, text: &Expr, operand: &'p Expr) -> Option<TextPattern<'p>> {
        let Expr::Const { value: Datum::Text(constant), ty } = operand else { return None };
        let is_bytewise = ty.collation.is_deterministic() && text.ty().collation.is_deterministic();
        let source = functions::by_id(function)?.source;
        let parts = match source {
            "texteq" | "textne" if is_bytewise => vec![&**constant],
            "textlike" | "textnlike" if !constant.contains(['_', '\\']) => constant.split('%').collect(),
            _ => return None,
        };
        Some(TextPattern { parts, is_negated: matches!(source, "textne" | "textnlike") })
    }

    /// `None` if a value is neither a text nor NULL.
    pub fn test(&self, column: &Encoded, rows: &[RowIndex]) -> Option<Words> {
        let mut results = Words::repeat(Kind::Bool, 0, rows.len());
        for (index, row) in rows.iter().enumerate() {
            match stored::as_text(column.get(usize::from(*row))).ok()? {
                Some(text) => results.values[index] = i64::from(self.matches(text) != self.is_negated),
                None => results.nulls.get_or_insert_with(|| vec![false; rows.len()])[index] = true,
            }
        }
        Some(results)
    }

    fn matches(&self, text: &str) -> bool {
        let [first, inner @ .., last] = &self.parts[..] else { return self.parts.first() == Some(&text) };
        let rest = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
        rest.and_then(|rest| inner.iter().try_fold(rest, |rest, part| after(rest, part))).is_some()
    }
}

/// What follows the first occurrence of `part`. Most texts have none, which `contains` finds out much sooner than a search.
fn after<'t>(text: &'t str, part: &str) -> Option<&'t str> {
    if text.contains(part) { text.split_once(part).map(|(_, rest)| rest) } else { None }
}
