//! Converts byte offsets to the positions that errors report.

use crate::ast::At;

/// Converts a byte offset to the 1-based character position that PostgreSQL's errors report.
pub fn position(source: &str, at: At) -> u32 {
    let end = (at as usize).min(source.len());
    let bytes = &source.as_bytes()[..end];
    // Every byte other than a UTF-8 continuation byte begins a character.
    bytes.iter().filter(|&&byte| byte & 0xc0 != 0x80).count() as u32 + 1
}
