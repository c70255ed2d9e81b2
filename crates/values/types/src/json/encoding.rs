//! The stored form of a document, and lookups that read it without building a tree.
//!
//! ```text
//! value = NULL | FALSE | TRUE | STRING text | NUMBER numeric | ARRAY count value… | OBJECT count (text value)…
//! ```
//!
//! The form has no offsets, so a lookup steps over the preceding members. The bytes are validated when they are loaded.
//! Reading them later cannot fail.

use std::cmp::Ordering;
use std::sync::Arc;

use super::Jsonb;
use super::extent::Extent;
use super::members::{Members, Pair};
use crate::stored_parts::{
    Malformed, put_body, put_numeric, put_tagged_bytes, put_uint, skip_numeric, take_body, take_count, take_numeric,
    take_text, take_u8, whole,
};

const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const STRING: u8 = 3;
const NUMBER: u8 = 4;
const ARRAY: u8 = 5;
const OBJECT: u8 = 6;

/// The limit on the nesting of a stored document. It is far above the limit on new documents, because earlier releases
/// built and stored documents of any depth. Functions that recurse over a deeper one could overflow the stack.
const DOCUMENT_DEPTH_MAX: usize = 10_000;

/// A deeper document is decoded when it is loaded. That bounds the recursion here, and the passes that a path needs.
const UNDECODED_DEPTH_MAX: usize = 32;

pub(super) const VALIDATED: &str = "the document was validated when it was loaded";

impl Jsonb {
    /// Reads what [`Jsonb::store`] wrote.
    pub(crate) fn from_stored(body: &[u8]) -> Result<Jsonb, Malformed> {
        whole(body, take_undecoded).or_else(|_| whole(body, take_tree))
    }

    /// The value under nested keys in what [`Jsonb::store`] wrote. Only that value is validated.
    pub(crate) fn stored_field(mut body: &[u8], keys: &[Arc<str>]) -> Result<Option<Jsonb>, Malformed> {
        interrupt::advance(body.len());
        for key in keys {
            let found = match body.first().copied() {
                Some(OBJECT) => seek_field(body, key)?,
                Some(NULL | FALSE | TRUE | STRING | NUMBER) => None,
                _ => return Err(Malformed),
            };
            let Some(rest) = found else { return Ok(None) };
            body = rest;
        }
        take_undecoded(&mut body).map(Some)
    }

    /// The stored form of an array or object that was loaded and has not changed.
    pub(crate) fn stored(&self) -> Option<&[u8]> {
        match self {
            Jsonb::Array(elements) => elements.stored(),
            Jsonb::Object(pairs) => pairs.stored(),
            _ => None,
        }
    }

    /// Appends the stored form.
    pub(crate) fn store(&self, out: &mut Vec<u8>) {
        interrupt::checkpoint();
        if let Some(stored) = self.stored() {
            return out.extend_from_slice(stored);
        }
        match self {
            Jsonb::Null => out.push(NULL),
            Jsonb::Bool(value) => out.push(if *value { TRUE } else { FALSE }),
            Jsonb::String(text) => put_tagged_bytes(out, STRING, text.as_bytes()),
            Jsonb::Number(number) => {
                out.push(NUMBER);
                put_numeric(out, number);
            }
            Jsonb::Array(elements) => {
                out.push(ARRAY);
                put_uint(out, elements.len() as u64);
                for element in elements {
                    element.store(out);
                }
            }
            Jsonb::Object(pairs) => {
                out.push(OBJECT);
                put_uint(out, pairs.len() as u64);
                for (key, value) in pairs {
                    put_body(out, key.as_bytes());
                    value.store(out);
                }
            }
        }
    }
}

/// The number of members of a stored array or object, and their bytes.
pub(super) fn members_of(mut container: &[u8]) -> Result<(usize, &[u8]), Malformed> {
    take_u8(&mut container)?;
    let count = take_count(&mut container)?;
    Ok((count, container))
}

/// The value of a key in a stored object.
pub(super) fn field_of(object: &[u8], key: &str) -> Result<Option<Jsonb>, Malformed> {
    seek_field(object, key)?.map(|mut rest| take_undecoded(&mut rest)).transpose()
}

/// The bytes from the value of a key on.
fn seek_field<'b>(object: &'b [u8], key: &str) -> Result<Option<&'b [u8]>, Malformed> {
    let (count, mut input) = members_of(object)?;
    for _ in 0..count {
        let found = take_body(&mut input)?;
        match found.len().cmp(&key.len()) {
            Ordering::Equal if found == key.as_bytes() => return Ok(Some(input)),
            Ordering::Greater => break,
            _ => skip(&mut input, UNDECODED_DEPTH_MAX)?,
        }
    }
    Ok(None)
}

/// An element of a stored array that has this position.
pub(super) fn element_of(array: &[u8], position: usize) -> Result<Jsonb, Malformed> {
    let (_, mut input) = members_of(array)?;
    (0..position).try_for_each(|_| skip(&mut input, UNDECODED_DEPTH_MAX))?;
    take_undecoded(&mut input)
}

/// Reads a value. An array or object keeps a copy of its bytes, so a small part does not hold on to a large document.
fn take_undecoded(input: &mut &[u8]) -> Result<Jsonb, Malformed> {
    let start = *input;
    let kind = take_u8(input)?;
    if !matches!(kind, ARRAY | OBJECT) {
        return take_scalar(kind, input);
    }
    let extent = measure(kind, input, UNDECODED_DEPTH_MAX)?;
    let bytes = &start[..start.len() - input.len()];
    Ok(match kind {
        ARRAY => Jsonb::Array(Members::undecoded(bytes, extent)),
        _ => Jsonb::Object(Members::undecoded(bytes, extent)),
    })
}

#[inline]
fn take_scalar(kind: u8, input: &mut &[u8]) -> Result<Jsonb, Malformed> {
    Ok(match kind {
        NULL => Jsonb::Null,
        FALSE => Jsonb::Bool(false),
        TRUE => Jsonb::Bool(true),
        STRING => Jsonb::String(take_text(input)?.into()),
        NUMBER => Jsonb::Number(take_numeric(take_u8(input)?, input)?),
        _ => return Err(Malformed),
    })
}

/// Validates the array or object whose first byte, `kind`, has been read. Also fails if it has more than `levels` levels.
fn measure(kind: u8, input: &mut &[u8], levels: usize) -> Result<Extent, Malformed> {
    let (count, mut extent) = (take_count(input)?, Extent::CONTAINER);
    interrupt::advance(16 * count);
    for _ in 0..count {
        let key_bytes = if kind == OBJECT { Some(text_length(input)?) } else { None };
        let value = match take_u8(input)? {
            NULL | FALSE | TRUE => Extent::scalar(0),
            STRING => Extent::string(text_length(input)?),
            NUMBER => Extent::scalar(skip_numeric(input)?),
            inner @ (ARRAY | OBJECT) if levels > 1 => measure(inner, input, levels - 1)?,
            _ => return Err(Malformed),
        };
        extent.include(key_bytes.map_or(value, |bytes| value.with_key(bytes)));
    }
    Ok(extent)
}

#[inline]
fn text_length(input: &mut &[u8]) -> Result<usize, Malformed> {
    let text = take_body(input)?;
    if text.is_ascii() || std::str::from_utf8(text).is_ok() { Ok(text.len()) } else { Err(Malformed) }
}

/// Steps over a value. Also fails if it has more than `levels` levels.
fn skip(input: &mut &[u8], levels: usize) -> Result<(), Malformed> {
    match take_u8(input)? {
        STRING => take_body(input).map(drop),
        NUMBER => skip_numeric(input).map(drop),
        ARRAY if levels > 0 => (0..take_count(input)?).try_for_each(|_| skip(input, levels - 1)),
        OBJECT if levels > 0 => {
            (0..take_count(input)?).try_for_each(|_| take_body(input).and_then(|_| skip(input, levels - 1)))
        }
        NULL | FALSE | TRUE => Ok(()),
        _ => Err(Malformed),
    }
}

/// An array or an object whose members are being read.
enum Container {
    Array(Vec<Jsonb>),
    /// The last pair has its key, and a placeholder for the value that is being read.
    Object(Vec<Pair>),
}

/// Reads a document without recursion, so its depth costs no stack.
pub(super) fn take_tree(input: &mut &[u8]) -> Result<Jsonb, Malformed> {
    // A malformed count must not reserve much memory.
    const RESERVED_MAX: usize = 64;
    // The enclosing containers, each with the number of members that it still lacks.
    let mut open: Vec<(Container, usize)> = Vec::new();
    loop {
        interrupt::checkpoint();
        if open.len() > DOCUMENT_DEPTH_MAX {
            return Err(Malformed);
        }
        if let Some((Container::Object(pairs), _)) = open.last_mut() {
            pairs.push((take_text(input)?.into(), Jsonb::Null));
        }
        let mut value = match take_u8(input)? {
            ARRAY => match take_count(input)? {
                0 => Jsonb::Array(Vec::new().into()),
                count => {
                    open.push((Container::Array(Vec::with_capacity(count.min(RESERVED_MAX))), count));
                    continue;
                }
            },
            OBJECT => match take_count(input)? {
                0 => Jsonb::Object(Vec::new().into()),
                count => {
                    open.push((Container::Object(Vec::with_capacity(count.min(RESERVED_MAX))), count));
                    continue;
                }
            },
            scalar => take_scalar(scalar, input)?,
        };
        // The value may complete its container, which may in turn complete the next one.
        loop {
            let Some((container, missing)) = open.last_mut() else { return Ok(value) };
            match container {
                Container::Array(elements) => elements.push(value),
                Container::Object(pairs) => pairs.last_mut().ok_or(Malformed)?.1 = value,
            }
            *missing -= 1;
            if *missing > 0 {
                break;
            }
            value = match open.pop().ok_or(Malformed)?.0 {
                Container::Array(elements) => Jsonb::Array(elements.into()),
                Container::Object(pairs) => Jsonb::Object(pairs.into()),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const KEY: &str = "[abé]{0,2}";

    fn document() -> impl Strategy<Value = Jsonb> {
        let scalar = "null|true|false|-?[1-9][0-9]{0,45}(\\.[0-9]{1,3})?|\"[xü]{0,3}\"";
        scalar.prop_map(|text| Jsonb::parse(&text).unwrap()).prop_recursive(3, 24, 5, |inner| {
            let pair = (KEY.prop_map(Arc::<str>::from), inner.clone());
            prop_oneof![
                prop::collection::vec(inner, 0..5).prop_map(|elements| Jsonb::Array(elements.into())),
                prop::collection::vec(pair, 0..5).prop_map(Jsonb::object),
            ]
        })
    }

    fn bytes_of(document: &Jsonb) -> Vec<u8> {
        let mut bytes = Vec::new();
        document.store(&mut bytes);
        bytes
    }

    #[test]
    fn only_repeated_lookups_build_the_tree() {
        let loaded = Jsonb::from_stored(&bytes_of(&Jsonb::parse(r#"{"a": [1], "b": 2}"#).unwrap())).unwrap();
        let is_from_bytes = || loaded.get("a").unwrap().stored().is_some();
        assert!(is_from_bytes());
        assert!((0..1000).filter(|_| is_from_bytes()).count() < 20);
    }

    proptest! {
        #[test]
        fn lookups_in_the_bytes_agree_with_the_tree(tree in document(), key in KEY, index in -6..6_i64) {
            let bytes = bytes_of(&tree);
            let loaded = Jsonb::from_stored(&bytes).unwrap();
            prop_assert_eq!(loaded.get(&key), tree.get(&key));
            prop_assert_eq!(loaded.element(index), tree.element(index));
            prop_assert_eq!(loaded.extent(), take_tree(&mut &bytes[..]).unwrap().extent());
            prop_assert_eq!(loaded.to_string(), tree.to_string());
            prop_assert_eq!(bytes_of(&loaded), bytes);
        }

        #[test]
        fn damage_is_found_when_a_document_is_loaded(tree in document(), at: usize, byte: u8) {
            let mut bytes = bytes_of(&tree);
            let at = at % bytes.len();
            bytes[at] = byte;
            prop_assert_eq!(Jsonb::from_stored(&bytes), whole(&bytes, take_tree));
        }
    }
}
