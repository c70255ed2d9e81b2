//! `=`, `<>` and LIKE with a constant, on texts that are not copied.

use functions::Expr;
use memchr::memmem::Finder;
use types::word::Kind;
use types::{Datum, FunctionId};

use crate::column::Texts;
use crate::text::{without_padding, words_of};
use crate::words::Words;

/// Literal parts with any text between them.
pub(crate) struct TextPattern<'p> {
    first: &'p [u8],
    inner: Vec<Finder<'p>>,
    /// `None` if the text must be the first part.
    last: Option<&'p [u8]>,
    ignores_padding: bool,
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
            "bpchareq" | "bpcharne" if is_bytewise => vec![types::without_padding(constant)],
            "textlike" | "textnlike" if is_bytewise && !constant.contains(['_', '\\']) => constant.split('%').collect(),
            _ => return None,
        };
        let mut parts = parts.into_iter().map(str::as_bytes);
        Some(TextPattern {
            first: parts.next()?,
            last: parts.next_back(),
            inner: parts.map(Finder::new).collect(),
            ignores_padding: source.starts_with("bpchar"),
            is_negated: matches!(source, "textne" | "bpcharne" | "textnlike"),
        })
    }

    /// Whether each text passes any of the patterns.
    pub fn test(patterns: &[TextPattern<'_>], texts: &Texts<'_>) -> Words {
        words_of(texts, Kind::Bool, |text| patterns.iter().any(|it| it.matches(text) != it.is_negated).into())
    }

    #[inline]
    fn matches(&self, text: &[u8]) -> bool {
        let Some(last) = self.last else {
            return self.first == if self.ignores_padding { without_padding(text) } else { text };
        };
        // Comparing with an empty part would still call `memcmp`.
        let rest = if self.first.is_empty() { Some(text) } else { text.strip_prefix(self.first) };
        let rest = if last.is_empty() { rest } else { rest.and_then(|rest| rest.strip_suffix(last)) };
        let after = |rest: &'_ [u8], part: &Finder<'_>| part.find(rest).map(|start| start + part.needle().len());
        rest.and_then(|rest| self.inner.iter().try_fold(rest, |rest, part| Some(&rest[after(rest, part)?..]))).is_some()
    }
}
