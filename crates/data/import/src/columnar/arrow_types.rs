//! The units of durations, and of the other times that a writer has stored as plain integers.
//!
//! Parquet has no such types, so writers that use Arrow put its schema into the file's metadata. That is a FlatBuffers message
//! (`Schema.fbs` of Arrow), of which a few fields are read here. The Arrow crates would be a large dependency for that.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parquet::file::metadata::FileMetaData;

use super::scalar::{MICROS, MILLIS, NANOS, Scalar};

/// The slots of `Message.header` and `Schema.fields`, and those of a `Field`.
const HEADER: usize = 2;
const FIELDS: usize = 1;
const NAME: usize = 0;
const TYPE_TAG: usize = 2;
const TYPE: usize = 3;
const CHILDREN: usize = 5;
/// The slots of the types below. Only a timestamp has a zone.
const UNIT: usize = 0;
const ZONE: usize = 1;

/// The tags of the union `Type`.
const DATE: u8 = 8;
const TIME: u8 = 9;
const TIMESTAMP: u8 = 10;
const DURATION: u8 = 18;

/// For each top-level field, an entry for each of its columns. `None` if the schema is damaged.
pub fn of(file: &FileMetaData) -> Option<BTreeMap<String, Vec<Option<Scalar>>>> {
    let entry = file.key_value_metadata().and_then(|entries| entries.iter().find(|it| it.key == "ARROW:schema"));
    let Some(encoded) = entry.and_then(|entry| entry.value.as_ref()) else { return Some(BTreeMap::new()) };
    let bytes = STANDARD.decode(encoded).ok()?;
    // A length precedes the message, and since Arrow 0.15 a marker precedes that.
    let bytes = bytes.strip_prefix(&[0xff; 4]).unwrap_or(&bytes).get(4..)?;
    let schema = Object { bytes, at: 0 }.follow()?.slot(HEADER)?.follow()?;
    // Offsets may be shared, so only a budget bounds the work.
    let (mut types, mut budget) = (BTreeMap::new(), bytes.len());
    for field in schema.tables(FIELDS)? {
        let (mut columns, mut pending) = (Vec::new(), vec![field]);
        while let Some(field) = pending.pop() {
            let children = field.tables(CHILDREN)?;
            budget = budget.checked_sub(1 + children.len())?;
            if children.is_empty() {
                columns.push(time_type(field));
            }
            pending.extend(children.into_iter().rev());
        }
        let name = field.string(NAME).unwrap_or_default();
        budget = budget.checked_sub(name.len())?;
        types.insert(name.to_owned(), columns);
    }
    Some(types)
}

fn time_type(field: Object<'_>) -> Option<Scalar> {
    let ([tag], ty) = (field.slot(TYPE_TAG)?.read::<1>()?, field.slot(TYPE)?.follow()?);
    // The default unit is the second for a timestamp, and the millisecond otherwise.
    let unit = ty.slot(UNIT).and_then(Object::read).map_or(u16::from(tag != TIMESTAMP), u16::from_le_bytes);
    let per_second = *[1, MILLIS, MICROS, NANOS].get(usize::from(unit))?;
    match tag {
        DATE if per_second == MILLIS => Some(Scalar::Timestamp { per_second, is_utc: false }),
        TIME => Some(Scalar::Time { per_second }),
        TIMESTAMP => Some(Scalar::Timestamp { per_second, is_utc: ty.string(ZONE).is_some_and(|it| !it.is_empty()) }),
        DURATION => Some(Scalar::Duration { per_second }),
        _ => None,
    }
}

/// A position in a FlatBuffers message. The methods return `None` for what is absent or outside the message.
#[derive(Clone, Copy)]
struct Object<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Object<'a> {
    fn read<const N: usize>(self) -> Option<[u8; N]> {
        self.bytes.get(self.at..)?.first_chunk().copied()
    }

    fn plus(self, offset: usize) -> Object<'a> {
        Object { at: self.at.saturating_add(offset), ..self }
    }

    /// An offset, or the length of a vector or a string.
    fn count(self) -> Option<usize> {
        Some(u32::from_le_bytes(self.read()?) as usize)
    }

    /// The target of the offset that is here.
    fn follow(self) -> Option<Object<'a>> {
        Some(self.plus(self.count()?))
    }

    /// A field of the table that is here. Its vtable has its own size, the table's size, and the offset of each field.
    fn slot(self, slot: usize) -> Option<Object<'a>> {
        let at = usize::try_from(self.at as i64 - i64::from(i32::from_le_bytes(self.read()?))).ok()?;
        let entry = |index: usize| Some(usize::from(u16::from_le_bytes(Object { at, ..self }.plus(2 * index).read()?)));
        let offset = if 2 * (slot + 2) < entry(0)? { entry(slot + 2)? } else { 0 };
        (offset > 0).then(|| self.plus(offset))
    }

    fn string(self, slot: usize) -> Option<&'a str> {
        let string = self.slot(slot)?.follow()?;
        std::str::from_utf8(self.bytes.get(string.plus(4).at..)?.get(..string.count()?)?).ok()
    }

    /// An absent vector is empty.
    fn tables(self, slot: usize) -> Option<Vec<Object<'a>>> {
        let Some(offset) = self.slot(slot) else { return Some(Vec::new()) };
        let vector = offset.follow()?;
        (1..=vector.count()?).map(|index| vector.plus(4 * index).follow()).collect()
    }
}
