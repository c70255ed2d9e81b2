//! Converts byte offsets to the positions that errors report.

use crate::ast::At;

/// The 1-based character that PostgreSQL's errors count in, for a byte offset.
pub fn position(source: &str, at: At) -> u32 {
    let end = (at as usize).min(source.len());
    let bytes = &source.as_bytes()[..end];
    // Characters begin with every byte that is no continuation byte.
    bytes.iter().filter(|&&byte| byte & 0xc0 != 0x80).count() as u32 + 1
}
