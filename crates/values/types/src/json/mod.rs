//! JSON values. Type `json` is validated text, which is kept unchanged. Type `jsonb` is a parsed tree, with
//! PostgreSQL's order of keys and of documents.

mod depth;
mod encoding;
mod extent;
mod members;
mod order;
mod parse;
mod path;
mod subscript;
mod write;

use std::borrow::Cow;
use std::sync::Arc;

pub use extent::Extent;
pub use members::{Member, Members, Pair};
pub(crate) use parse::check;
pub use parse::{Node, NodeKind, parse, parse_structure};
pub use path::{node_at, text_of, value_at};
pub(crate) use subscript::{assign, subscript};
pub use write::{escape_into, write_pretty};

use crate::Numeric;
use sqlstate::SqlResult;

/// A jsonb document. The keys of an object are ordered by length, then by their bytes, and occur once.
#[derive(Debug)]
pub enum Jsonb {
    Null,
    String(Arc<str>),
    Number(Numeric),
    Bool(bool),
    Array(Members<Jsonb>),
    Object(Members<Pair>),
}

/// A copy shares the members. Copying is how documents grow, so it is a checkpoint.
impl Clone for Jsonb {
    fn clone(&self) -> Jsonb {
        interrupt::checkpoint();
        match self {
            Jsonb::Null => Jsonb::Null,
            Jsonb::String(text) => Jsonb::String(text.clone()),
            Jsonb::Number(number) => Jsonb::Number(number.clone()),
            Jsonb::Bool(value) => Jsonb::Bool(*value),
            Jsonb::Array(elements) => Jsonb::Array(elements.clone()),
            Jsonb::Object(pairs) => Jsonb::Object(pairs.clone()),
        }
    }
}

impl Jsonb {
    /// 22P02 if the text is not JSON.
    pub fn parse(text: &str) -> SqlResult<Jsonb> {
        Jsonb::from_node(&parse(text)?)
    }

    pub fn from_node(node: &Node<'_>) -> SqlResult<Jsonb> {
        interrupt::checkpoint();
        Ok(match &node.kind {
            NodeKind::Null => Jsonb::Null,
            NodeKind::Bool(value) => Jsonb::Bool(*value),
            NodeKind::Number => Jsonb::Number(node.text.parse()?),
            NodeKind::String(text) => Jsonb::String(text.as_str().into()),
            NodeKind::Array(elements) => Jsonb::Array(elements.iter().map(Jsonb::from_node).collect::<SqlResult<_>>()?),
            NodeKind::Object(pairs) => {
                let pair = |(key, value): &(String, Node)| Ok((Arc::from(key.as_str()), Jsonb::from_node(value)?));
                Jsonb::object(pairs.iter().map(pair).collect::<SqlResult<_>>()?)
            }
        })
    }

    /// An object from pairs in any order. Among pairs with equal keys, the last is kept.
    pub fn object(mut pairs: Vec<(Arc<str>, Jsonb)>) -> Jsonb {
        let in_order = pairs.windows(2).all(|two| key_order(&two[0].0, &two[1].0).is_lt());
        if !in_order {
            pairs.sort_by(|a, b| key_order(&a.0, &b.0));
            pairs.reverse();
            pairs.dedup_by(|a, b| a.0 == b.0);
            pairs.reverse();
        }
        Jsonb::Object(pairs.into())
    }

    /// The value of a key within the tree. Unlike [`Jsonb::get`], this decodes a stored object.
    pub fn field(&self, key: &str) -> Option<&Jsonb> {
        let Jsonb::Object(pairs) = self else { return None };
        Some(&pairs[pairs.search(key).ok()?].1)
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<Cow<'_, Jsonb>> {
        if let Jsonb::Object(pairs) = self { pairs.field(key) } else { None }
    }

    /// Negative positions count from the end. A scalar document counts as an array of it.
    pub fn element(&self, index: i64) -> Option<Cow<'_, Jsonb>> {
        match self {
            Jsonb::Array(elements) => Some(elements.element(array_index(index, elements.len())?)),
            Jsonb::Object(_) => None,
            scalar => array_index(index, 1).map(|_| Cow::Borrowed(scalar)),
        }
    }

    pub fn type_name(&self) -> &'static str {
        match self {
            Jsonb::Null => "null",
            Jsonb::String(_) => "string",
            Jsonb::Number(_) => "number",
            Jsonb::Bool(_) => "boolean",
            Jsonb::Array(_) => "array",
            Jsonb::Object(_) => "object",
        }
    }

    /// The result of `->>`: a string without quotes, and `None` for null.
    pub fn as_text(&self) -> Option<String> {
        match self {
            Jsonb::Null => None,
            Jsonb::String(text) => Some(text.to_string()),
            other => Some(other.to_string()),
        }
    }

    pub fn extent(&self) -> Extent {
        match self {
            Jsonb::Null | Jsonb::Bool(_) => Extent::scalar(0),
            Jsonb::String(text) => Extent::string(text.len()),
            Jsonb::Number(number) => Extent::scalar(number.heap_bytes()),
            Jsonb::Array(elements) => elements.extent(),
            Jsonb::Object(pairs) => pairs.extent(),
        }
    }

    /// An estimate of the heap memory in bytes, for memory accounting. It includes a tree that may yet be built.
    pub fn heap_bytes(&self) -> usize {
        let extent = self.extent();
        extent.bytes + extent.overhead_bytes
    }
}

/// The position of `index` among `len` elements, from the end where negative.
pub fn array_index(index: i64, len: usize) -> Option<usize> {
    let at = if index < 0 { index.checked_add(i64::try_from(len).ok()?)? } else { index };
    usize::try_from(at).ok().filter(|at| *at < len)
}

/// The order of keys within an object.
pub(crate) fn key_order(a: &str, b: &str) -> std::cmp::Ordering {
    a.len().cmp(&b.len()).then_with(|| a.cmp(b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_written_as_postgres_writes_them() {
        for (text, expected) in [
            (
                r#" {"bb":1,"a":[1,2.50,{"x":null}],"c":"q\"\u00e9\n"} "#,
                r#"{"a": [1, 2.50, {"x": null}], "c": "q\"é\n", "bb": 1}"#,
            ),
            (r#"{"a":1,"a":2}"#, r#"{"a": 2}"#),
            ("[]", "[]"),
            ("1e3", "1000"),
            (r#""\ud83d\ude00""#, "\"😀\""),
            ("true", "true"),
        ] {
            assert_eq!(Jsonb::parse(text).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn errors_say_what_was_expected() {
        for (text, detail) in [
            ("", "The input string ended unexpectedly."),
            ("{", "The input string ended unexpectedly."),
            ("abc", "Token \"abc\" is invalid."),
            ("[1,]", "Expected JSON value, but found \"]\"."),
            ("{\"a\" 1}", "Expected \":\", but found \"1\"."),
            ("{a:1}", "Token \"a\" is invalid."),
            ("1 2", "Expected end of input, but found \"2\"."),
            ("[1 2]", "Expected \",\" or \"]\", but found \"2\"."),
            ("{\"a\":1,}", "Expected string, but found \"}\"."),
            ("\"\\x\"", "Escape sequence \"\\x\" is invalid."),
            (r#""\ud83d\ud0e0""#, "Unicode low surrogate must follow a high surrogate."),
            ("01", "Token \"01\" is invalid."),
            ("1.", "Token \"1.\" is invalid."),
        ] {
            let error = Jsonb::parse(text).unwrap_err().0;
            assert_eq!((error.state.as_str(), error.detail.as_deref()), ("22P02", Some(detail)), "{text}");
        }
        let deep = "[".repeat(100_000);
        assert_eq!(Jsonb::parse(&deep).unwrap_err().0.state.as_str(), "54001");
    }

    #[test]
    fn documents_have_an_order() {
        let ascending = [
            "[]",
            "null",
            "\"a\"",
            "\"b\"",
            "1",
            "2",
            "false",
            "true",
            "[1]",
            "[2]",
            "[1, 2]",
            "{}",
            "{\"a\": 1}",
            "{\"a\": 2}",
            "{\"a\": 1, \"b\": 1}",
        ];
        for pair in ascending.windows(2) {
            let (a, b) = (Jsonb::parse(pair[0]).unwrap(), Jsonb::parse(pair[1]).unwrap());
            assert!(a < b, "{} {}", pair[0], pair[1]);
        }
    }
}
