//! The entries that a document needs to satisfy a jsonpath, for `@?` and `@@`.
//!
//! `$.items[*] ? (@.price == 3)` needs the entry of 3 at the keys `items`, `price`. Entries ignore arrays, so subscripts
//! and the unwrapping of lax mode make no difference. Whatever is not understood restricts nothing.

use types::Datum;
use types::modules::jsonpath::{JsonPath, Node, Step};

use super::{Query, push_key, scalar_entry};

/// The items that a node yields.
struct Items {
    /// The encoded keys that lead to all of them; `None` if they are computed, or can be anywhere.
    keys: Option<Vec<u8>>,
    /// The documents for which there can be an item.
    documents: Query,
}

pub(super) fn exists(path: &Datum) -> Query {
    path.downcast::<JsonPath>().map_or(Query::All, |path| items(&path.root, None).documents)
}

pub(super) fn matches(path: &Datum) -> Query {
    path.downcast::<JsonPath>().map_or(Query::All, |path| satisfying(&path.root, None))
}

/// `current` has the keys that lead to `@`.
fn items(node: &Node, current: Option<&[u8]>) -> Items {
    let keys = match node {
        Node::Root => Some(Vec::new()),
        Node::Current => current.map(<[u8]>::to_vec),
        Node::Path(base, steps) => return after_steps(items(base, current), steps),
        _ => None,
    };
    Items { keys, documents: Query::All }
}

fn after_steps(Items { mut keys, documents }: Items, steps: &[Step]) -> Items {
    let mut needed = vec![documents];
    for step in steps {
        match step {
            Step::Key(key) => keys.iter_mut().for_each(|keys| push_key(keys, key)),
            Step::Elements | Step::Subscripts(_) => {}
            Step::Filter(predicate) => needed.push(satisfying(predicate, keys.as_deref())),
            Step::Members | Step::Descendants(..) | Step::Method(..) | Step::Conversion(..) => keys = None,
        }
    }
    Items { keys, documents: Query::and(needed) }
}

/// The documents for which a predicate can be true.
fn satisfying(predicate: &Node, current: Option<&[u8]>) -> Query {
    match predicate {
        Node::Binary("&&", left, right) => Query::and([satisfying(left, current), satisfying(right, current)]),
        Node::Binary("||", left, right) => Query::or([satisfying(left, current), satisfying(right, current)]),
        Node::Binary(operator, left, right) => match (*operator, &**left, &**right) {
            ("==", operand, Node::Literal(value)) | ("==", Node::Literal(value), operand) => {
                let Items { keys, documents } = items(operand, current);
                Query::and(keys.map(|keys| Query::entry(scalar_entry(&keys, value))).into_iter().chain([documents]))
            }
            // No comparison is true without an item on each side.
            _ => Query::and([items(left, current).documents, items(right, current).documents]),
        },
        Node::Exists(operand) | Node::LikeRegex { text: operand, .. } => items(operand, current).documents,
        _ => Query::All,
    }
}
