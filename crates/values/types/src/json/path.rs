//! Steps into a document: `-> 'key'`, `-> 2`, `#> '{a,0}'`.

use std::borrow::Cow;

use super::{Jsonb, Node, NodeKind, array_index};
use crate::Datum;

/// The result of `->>`. A string is shared with the document.
pub fn text_of(value: Option<&Jsonb>) -> Datum {
    match value {
        None | Some(Jsonb::Null) => Datum::Null,
        Some(Jsonb::String(text)) => Datum::Text(text.clone()),
        Some(Jsonb::Number(number)) => {
            let mut text = String::with_capacity(32);
            number.write_text(&mut text);
            Datum::text(text)
        }
        Some(other) => Datum::text(other.to_string()),
    }
}

/// A step of a path is a key in objects and a position in arrays.
pub fn value_at(document: &Jsonb, path: &[&str]) -> Option<Jsonb> {
    path.iter().try_fold(document.clone(), |value, step| match &value {
        Jsonb::Object(_) => value.get(step).map(Cow::into_owned),
        Jsonb::Array(_) => value.element(step.trim_ascii_start().parse().ok()?).map(Cow::into_owned),
        _ => None,
    })
}

/// The same for a json text. Among equal keys, it takes the last under which the rest of the path exists.
pub fn node_at<'n, 'a>(node: &'n Node<'a>, path: &[&str]) -> Option<&'n Node<'a>> {
    let Some((step, rest)) = path.split_first() else { return Some(node) };
    match &node.kind {
        NodeKind::Object(pairs) => {
            pairs.iter().rev().filter(|(key, _)| key == step).find_map(|(_, value)| node_at(value, rest))
        }
        NodeKind::Array(elements) => {
            node_at(elements.get(array_index(step.trim_ascii_start().parse().ok()?, elements.len())?)?, rest)
        }
        _ => None,
    }
}
