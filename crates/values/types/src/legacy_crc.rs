//! PostgreSQL's legacy CRC-32. It shows in the order of `tsquery` values and in the trigrams of multibyte characters.

/// It shifts in the opposite direction to that of its table, so no standard CRC gives the same result.
pub fn legacy_crc32(text: &str) -> u32 {
    let entry = |index: u32| (0..8).fold(index, |crc, _| crc >> 1 ^ if crc & 1 == 1 { 0xedb8_8320 } else { 0 });
    !text.bytes().fold(u32::MAX, |crc, byte| entry(crc >> 24 ^ u32::from(byte)) ^ crc << 8)
}
