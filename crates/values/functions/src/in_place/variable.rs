//! A value that can grow in place, with a running bound on its size.

use std::sync::{Arc, OnceLock};

use interrupt::VALUE_BYTES_MAX;
use sqlstate::SqlResult;
use types::io::ELEMENTS_MAX;
use types::size::PART_BYTES;
use types::{ArrayValue, Datum, EvalContext, SqlType, subscript};

/// The most that one subscript of a document adds to its size, besides its key or the elements before it.
const STEP_BYTES: usize = 32;

#[derive(Default)]
pub struct Variable {
    /// NULL while there is a `text`.
    value: Datum,
    /// At least the size of `value`, if it has been measured.
    bytes_max: Option<usize>,
    text: Option<Box<GrowingText>>,
}

/// A [`Datum`] has no spare capacity, so a string grows here and is copied when it is read.
struct GrowingText {
    buffer: String,
    copy: OnceLock<Datum>,
}

/// One step from a value of the given type to a part of it.
#[derive(Clone, Copy)]
pub enum Part<'a> {
    Field(SqlType, usize),
    Element(SqlType, &'a [Datum]),
}

impl From<Datum> for Variable {
    #[inline]
    fn from(value: Datum) -> Variable {
        Variable { value, bytes_max: None, text: None }
    }
}

impl Variable {
    #[inline]
    pub fn get(&self) -> &Datum {
        self.text.as_ref().map_or(&self.value, |text| text.datum())
    }

    /// The value, to be changed in any way.
    #[inline]
    pub fn get_mut(&mut self) -> &mut Datum {
        if let Some(text) = self.text.take() {
            self.value = text.datum().clone();
        }
        self.bytes_max = None;
        &mut self.value
    }

    /// Replaces the part at the end of `path`. Returns false, without an effect, if that cannot be done in place.
    pub fn set_part(&mut self, path: &[Part<'_>], new: &Datum, ctx: &EvalContext<'_>) -> SqlResult<bool> {
        let Some((last, outer)) = path.split_last() else { return Ok(false) };
        interrupt::scope(&|| ctx.environment.check_cancelled(), || {
            let Ok(bytes) = new.checked_size(path.len() as u32) else { return Ok(false) };
            let Some(container) = descend(&mut self.value, outer, ctx)? else { return Ok(false) };
            let added = bytes + padding_bytes(container, last);
            let Some(whole) = self.with_room_for(added) else { return Ok(false) };
            let Some(container) = descend(whole, outer, ctx)? else { return Ok(false) };
            match (container, *last) {
                (Datum::Array(array), Part::Element(_, [Datum::Int4(index)])) if end_of(array, 1) == Some(*index) => {
                    let length = array.elements.len();
                    insert(array, length, std::slice::from_ref(new))?;
                }
                (container @ (Datum::Array(_) | Datum::Jsonb(_)), Part::Element(ty, subscripts)) => {
                    if matches!(&*container, Datum::Array(array) if array.elements.is_empty()) {
                        return Ok(false);
                    }
                    container.set_element(ty, subscripts, new.clone())?;
                }
                (container, part) => match descend(container, &[part], ctx)? {
                    Some(old) => *old = new.clone(),
                    None => return Ok(false),
                },
            }
            Ok(true)
        })
    }

    /// The value, if it stays within the size limit when it grows by `bytes`. It is measured only when the bound is too high.
    pub(super) fn with_room_for(&mut self, bytes: usize) -> Option<&mut Datum> {
        let grown = |size: usize| size.checked_add(bytes).filter(|size| *size <= VALUE_BYTES_MAX);
        self.bytes_max = self.bytes_max.and_then(grown).or_else(|| grown(self.value.checked_size(0).ok()?));
        self.bytes_max.and(Some(&mut self.value))
    }

    /// Adds elements at one end of a one-dimensional array. Returns false, without an effect, for any other value.
    pub(super) fn add_elements(&mut self, new: &[Datum], in_front: bool) -> SqlResult<bool> {
        let sizes = new.iter().map(|element| Some(PART_BYTES + element.checked_size(1).ok()?));
        let Some(bytes) = sizes.sum::<Option<usize>>() else { return Ok(false) };
        match self.with_room_for(bytes) {
            Some(Datum::Array(array)) if end_of(array, new.len()).is_some() => {
                let position = if in_front { 0 } else { array.elements.len() };
                insert(array, position, new).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// The length of the value, if it is a string.
    pub(super) fn text_length(&self) -> Option<usize> {
        match (&self.text, &self.value) {
            (Some(text), _) => Some(text.buffer.len()),
            (None, Datum::Text(text)) => Some(text.len()),
            (None, _) => None,
        }
    }

    /// Appends to a string. Returns false, without an effect, for any other value.
    pub(super) fn add_text(&mut self, pieces: &[impl AsRef<str>]) -> SqlResult<bool> {
        let Some(length) = self.text_length() else { return Ok(false) };
        let added: usize = pieces.iter().map(|piece| piece.as_ref().len()).sum();
        types::size::check_length(length + added)?;
        if let Datum::Text(text) = &self.value {
            interrupt::reserve(length)?;
            let text = Some(Box::new(GrowingText { buffer: String::from(&**text), copy: OnceLock::new() }));
            *self = Variable { text, ..Variable::default() };
        }
        let text = self.text.as_mut().expect("the string has moved into the buffer");
        text.copy.take();
        if text.buffer.capacity() < length + added {
            interrupt::reserve(growth(length, added))?;
            text.buffer.reserve_exact(growth(length, added));
        }
        pieces.iter().for_each(|piece| text.buffer.push_str(piece.as_ref()));
        Ok(true)
    }
}

impl GrowingText {
    fn datum(&self) -> &Datum {
        // The scope charges the copy to the statement.
        let copy = || interrupt::scope(&interrupt::never_cancelled, || Ok(Datum::Text(self.buffer.as_str().into())));
        self.copy.get_or_init(|| copy().expect("copying passes no checkpoint"))
    }
}

/// The capacity to add. Doubling would charge the statement for much memory that it does not use.
fn growth(length: usize, added: usize) -> usize {
    added.max(length / 4).max(16)
}

/// The subscript after the last one, if the array has one dimension and can take `count` more elements.
fn end_of(array: &ArrayValue, count: usize) -> Option<i32> {
    let [(length, lower)] = array.dimensions[..] else { return None };
    let grown = i64::from(length) + count as i64;
    let fits =
        length > 0 && grown <= ELEMENTS_MAX && lower > i32::MIN && i32::try_from(i64::from(lower) + grown).is_ok();
    fits.then(|| lower + length)
}

fn insert(array: &mut Arc<ArrayValue>, position: usize, new: &[Datum]) -> SqlResult<()> {
    let ArrayValue { dimensions, elements, .. } = Arc::make_mut(array);
    if elements.capacity() < elements.len() + new.len() {
        let additional = growth(elements.len(), new.len());
        interrupt::reserve(additional * size_of::<Datum>())?;
        elements.reserve_exact(additional);
    }
    elements.extend_from_slice(new);
    elements[position..].rotate_right(new.len());
    dimensions[0].0 += new.len() as i32;
    debug_assert_eq!(dimensions[0].0 as usize, elements.len());
    Ok(())
}

/// The existing field or array element at the end of `path`. The containers on the way are no longer shared.
fn descend<'d>(value: &'d mut Datum, path: &[Part<'_>], ctx: &EvalContext<'_>) -> SqlResult<Option<&'d mut Datum>> {
    let Some((first, rest)) = path.split_first() else { return Ok(Some(value)) };
    if let Part::Field(ty, _) = first
        && ctx.with_current_fields(value, *ty)?.is_some()
    {
        return Ok(None);
    }
    let inner = match (value, *first) {
        (Datum::Record(row), Part::Field(_, index)) => Arc::make_mut(row).fields.get_mut(index),
        (Datum::Array(array), Part::Element(_, subscripts)) => match subscript::position(array, subscripts) {
            Some(offset) => Arc::make_mut(array).elements.get_mut(offset),
            None => None,
        },
        _ => None,
    };
    inner.map_or(Ok(None), |inner| descend(inner, rest, ctx))
}

/// At least the size that an assignment to `part` adds besides the new value: keys, and elements that fill a gap.
fn padding_bytes(container: &Datum, part: &Part<'_>) -> usize {
    let Part::Element(_, subscripts) = part else { return 0 };
    let of_index = |index: i64| PART_BYTES * index.max(0) as usize;
    let of_subscript = |subscript: &Datum| match (container, subscript) {
        (Datum::Array(array), Datum::Int4(index)) => array.dimensions.first().map_or(0, |(length, lower)| {
            let offset = i64::from(*index) - i64::from(*lower);
            of_index((-offset).max(offset + 1 - i64::from(*length)))
        }),
        (_, Datum::Int4(index)) => STEP_BYTES + of_index(i64::from(*index).min(ELEMENTS_MAX)),
        (_, Datum::Text(key)) => STEP_BYTES + key.len() + of_index(key.parse::<i64>().unwrap_or(0).min(ELEMENTS_MAX)),
        _ => 0,
    };
    subscripts.iter().map(of_subscript).sum()
}
