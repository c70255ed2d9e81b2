//! Unsigned integers in LEB128: seven bits in each byte, the low ones first. The high bit says that another byte follows.

/// Why bytes do not begin with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VarintError {
    Truncated,
    /// It has more than 64 bits.
    Overflow,
}

#[inline]
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// The number at the start of `bytes`, and its length.
#[inline]
pub fn read_varint(bytes: &[u8]) -> Result<(u64, usize), VarintError> {
    // Most ids and lengths have one byte.
    if let [byte @ ..0x80, ..] = bytes {
        return Ok((u64::from(*byte), 1));
    }
    let mut value = 0;
    for (at, &byte) in bytes.iter().enumerate() {
        if at == 9 && byte > 1 {
            return Err(VarintError::Overflow);
        }
        value |= u64::from(byte & 0x7f) << (7 * at);
        if byte < 0x80 {
            return Ok((value, at + 1));
        }
    }
    Err(VarintError::Truncated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip_and_others_are_errors() {
        for (value, len) in [(0, 1), (127, 1), (128, 2), (1 << 62, 9), (u64::MAX, 10)] {
            let mut bytes = Vec::new();
            put_varint(&mut bytes, value);
            assert_eq!(read_varint(&bytes[..len - 1]), Err(VarintError::Truncated));
            bytes.push(0xff);
            assert_eq!(read_varint(&bytes), Ok((value, len)));
        }
        assert_eq!(read_varint(&[0xff; 11]), Err(VarintError::Overflow));
    }
}
