//! The destinations of text forms: a string, or the bytes of a message.

/// A type that prints into a sink needs no intermediate string, and none of the machinery of `fmt`.
pub(crate) trait TextSink {
    fn push_str(&mut self, text: &str);

    fn push_ascii(&mut self, ascii: &[u8]);

    /// Appends a number with at least `width` digits, which must not exceed 20.
    fn push_padded(&mut self, mut number: u64, width: usize) {
        let mut digits = [b'0'; 20];
        let mut start = digits.len();
        while number > 0 {
            start -= 1;
            digits[start] += (number % 10) as u8;
            number /= 10;
        }
        self.push_ascii(&digits[start.min(digits.len() - width.max(1))..]);
    }
}

impl TextSink for String {
    #[inline]
    fn push_str(&mut self, text: &str) {
        String::push_str(self, text);
    }

    #[inline]
    fn push_ascii(&mut self, ascii: &[u8]) {
        debug_assert!(ascii.is_ascii());
        self.extend(ascii.iter().map(|byte| char::from(*byte)));
    }
}

impl TextSink for Vec<u8> {
    #[inline]
    fn push_str(&mut self, text: &str) {
        self.extend_from_slice(text.as_bytes());
    }

    #[inline]
    fn push_ascii(&mut self, ascii: &[u8]) {
        self.extend_from_slice(ascii);
    }
}
