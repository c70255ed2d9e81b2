//! Numbers that are written with underscores or in another radix: `1_000.5`, `0xFF`, `0o17`, `0b101`.

/// The radix that a prefix names, and the text after it.
pub(crate) fn split_radix(text: &str) -> Option<(u32, &str)> {
    let (prefix, rest) = text.split_at_checked(2)?;
    match prefix {
        "0x" | "0X" => Some((16, rest)),
        "0o" | "0O" => Some((8, rest)),
        "0b" | "0B" => Some((2, rest)),
        _ => None,
    }
}

/// The length of the leading digits, with single underscores between them.
pub(crate) fn digits_length(text: &str, radix: u32) -> usize {
    let (bytes, mut length) = (text.as_bytes(), 0);
    loop {
        let next = length + usize::from(length > 0 && bytes.get(length) == Some(&b'_'));
        if !bytes.get(next).is_some_and(|byte| char::from(*byte).is_digit(radix)) {
            return length;
        }
        length = next + 1;
    }
}

/// The radix and the digits, if the whole text is an unsigned integer.
pub(crate) fn plain_integer(text: &str) -> Option<(u32, String)> {
    let (radix, digits) =
        split_radix(text).map_or((10, text), |(radix, rest)| (radix, rest.strip_prefix('_').unwrap_or(rest)));
    (!digits.is_empty() && digits_length(digits, radix) == digits.len()).then(|| (radix, digits.replace('_', "")))
}
