//! Measures how deeply the schema of a Parquet file nests, before the `parquet` crate reads it.
//!
//! That crate builds the schema by recursion without a limit, and a stack overflow cannot be caught. The footer is in Thrift's
//! compact protocol, and lists the elements of the schema depth first, each with the number of its children.

use std::fs::File;

use parquet::errors::ParquetError;
use parquet::file::FOOTER_SIZE;
use parquet::file::metadata::FooterTail;
use parquet::file::reader::ChunkReader;

/// The ids of the fields `FileMetaData.schema` and `SchemaElement.num_children`.
const SCHEMA: i16 = 2;
const NUM_CHILDREN: i16 = 5;

/// Bounds the recursion over the Thrift values that are skipped.
const SKIP_DEPTH_MAX: u8 = 64;

// The types of the compact protocol.
const STOP: u8 = 0;
const TRUE: u8 = 1;
const FALSE: u8 = 2;
const BYTE: u8 = 3;
const I16: u8 = 4;
const I32: u8 = 5;
const I64: u8 = 6;
const DOUBLE: u8 = 7;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const SET: u8 = 10;
const MAP: u8 = 11;
const STRUCT: u8 = 12;
const UUID: u8 = 13;

/// The largest number of groups that enclose a field, including the root.
pub fn schema_depth(file: &File) -> Result<usize, ParquetError> {
    let damaged = || ParquetError::General("its footer cannot be decoded".to_owned());
    let end = file.metadata()?.len().checked_sub(FOOTER_SIZE as u64).ok_or_else(damaged)?;
    let tail = FooterTail::try_from(&file.get_bytes(end, FOOTER_SIZE)?[..])?;
    if tail.is_encrypted_footer() {
        return Err(ParquetError::General("its footer is encrypted".to_owned()));
    }
    let start = end.checked_sub(tail.metadata_length() as u64).ok_or_else(damaged)?;
    let footer = file.get_bytes(start, tail.metadata_length())?;
    Thrift(&footer[..]).schema_depth().ok_or_else(damaged)
}

/// The bytes that are left to read. The methods return `None` if those are malformed.
struct Thrift<'a>(&'a [u8]);

impl Thrift<'_> {
    fn schema_depth(&mut self) -> Option<usize> {
        let mut id = 0;
        loop {
            match self.field(&mut id)? {
                LIST if id == SCHEMA => break,
                ty if id != SCHEMA => self.skip(ty, 0)?,
                _ => return None,
            }
        }
        // For each enclosing group, the number of its children that are still to come.
        let (mut groups, mut depth) = (Vec::<i32>::new(), 0);
        for _ in 0..self.list()?.1 {
            if let Some(left) = groups.last_mut() {
                *left -= 1;
            }
            let children = self.children()?;
            if children > 0 {
                groups.push(children);
                depth = groups.len().max(depth);
            }
            while groups.last() == Some(&0) {
                groups.pop();
            }
        }
        Some(depth)
    }

    /// Reads one element of the schema, and returns the number of its children.
    fn children(&mut self) -> Option<i32> {
        let (mut id, mut children) = (0, 0);
        loop {
            match self.field(&mut id)? {
                STOP => return Some(children),
                I16 | I32 | I64 if id == NUM_CHILDREN => children = self.integer()?.try_into().ok()?,
                ty if id != NUM_CHILDREN => self.skip(ty, 0)?,
                _ => return None,
            }
        }
    }

    /// Reads the header of a field and returns its type. `id` goes from the previous field's id to this one's.
    fn field(&mut self, id: &mut i16) -> Option<u8> {
        let (delta, ty) = self.nibbles()?;
        if ty != STOP {
            *id = if delta == 0 { self.integer()?.try_into().ok()? } else { id.checked_add(i16::from(delta))? };
        }
        Some(ty)
    }

    /// Reads the header of a list, and returns the type and the number of its elements.
    fn list(&mut self) -> Option<(u8, u64)> {
        let (count, ty) = self.nibbles()?;
        Some((ty, if count == 15 { self.varint()? } else { u64::from(count) }))
    }

    fn skip(&mut self, ty: u8, depth: u8) -> Option<()> {
        match ty {
            _ if depth > SKIP_DEPTH_MAX => None,
            TRUE | FALSE => Some(()),
            BYTE => self.advance(1),
            I16 | I32 | I64 => self.varint().map(drop),
            DOUBLE => self.advance(8),
            UUID => self.advance(16),
            BINARY => {
                let length = self.varint()?;
                self.advance(length)
            }
            LIST | SET => {
                let (element, count) = self.list()?;
                (0..count).try_for_each(|_| self.skip_element(element, depth))
            }
            MAP => {
                let count = self.varint()?;
                let (key, value) = if count == 0 { (STOP, STOP) } else { self.nibbles()? };
                (0..count).flat_map(|_| [key, value]).try_for_each(|ty| self.skip_element(ty, depth))
            }
            STRUCT => loop {
                match self.field(&mut 0)? {
                    STOP => return Some(()),
                    ty => self.skip(ty, depth + 1)?,
                }
            },
            _ => None,
        }
    }

    /// A boolean takes a byte in a collection, and none in a field, whose type is its value.
    fn skip_element(&mut self, ty: u8, depth: u8) -> Option<()> {
        self.skip(if matches!(ty, TRUE | FALSE) { BYTE } else { ty }, depth + 1)
    }

    /// A signed number in zigzag encoding.
    fn integer(&mut self) -> Option<i64> {
        self.varint().map(|number| (number >> 1).cast_signed() ^ -(number & 1).cast_signed())
    }

    fn varint(&mut self) -> Option<u64> {
        let length = self.0.iter().take(10).position(|byte| byte & 0x80 == 0)? + 1;
        let (bytes, rest) = self.0.split_at(length);
        self.0 = rest;
        Some(bytes.iter().rfold(0_u64, |number, byte| (number << 7) | u64::from(byte & 0x7f)))
    }

    /// The high and the low half of the next byte.
    fn nibbles(&mut self) -> Option<(u8, u8)> {
        let byte = *self.0.first()?;
        self.advance(1)?;
        Some((byte >> 4, byte & 0x0f))
    }

    fn advance(&mut self, length: u64) -> Option<()> {
        self.0 = self.0.get(usize::try_from(length).ok()?..)?;
        Some(())
    }
}
