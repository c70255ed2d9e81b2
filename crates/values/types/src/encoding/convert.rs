//! Conversion between UTF-8 and other encodings, with PostgreSQL's errors.

use std::borrow::Cow;

use encoding_rs::{self as charsets, DecoderResult, EncoderResult};

use super::{Conversion, Encoding};
use sqlstate::{SqlError, SqlResult};

/// Converts between UTF-8 and a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Converter(pub(super) Encoding);

impl Default for Converter {
    fn default() -> Converter {
        Converter(Encoding::UTF8)
    }
}

impl Converter {
    pub fn encoding(&self) -> Encoding {
        self.0
    }

    /// Whether the encoding's bytes are UTF-8 already.
    #[inline]
    pub fn is_identity(&self) -> bool {
        matches!(self.0.conversion(), Conversion::None)
    }

    /// Appends `bytes` as UTF-8 and returns how many were consumed. Unless `is_last`, an incomplete character at the end is
    /// left for the next call. On an error, the text before the offending character has been appended.
    pub fn decode(&self, bytes: &[u8], is_last: bool, out: &mut Vec<u8>) -> SqlResult<usize> {
        let is_utf8 = self.is_identity();
        let mut rest = bytes;
        loop {
            let unchanged = match is_utf8 {
                true => valid_utf8_prefix(rest).len(),
                false => rest.iter().take_while(|byte| (1..0x80).contains(*byte)).count(),
            };
            out.extend_from_slice(&rest[..unchanged]);
            rest = &rest[unchanged..];
            let Some(length) = self.length(rest).filter(|n| is_last || *n <= rest.len()) else {
                return Ok(bytes.len() - rest.len());
            };
            if is_utf8 {
                return Err(invalid_utf8(rest));
            }
            let (character, after) = rest.split_at(length.min(rest.len()));
            if !self.is_well_formed(character) {
                return Err(invalid_bytes(self.0, character));
            }
            let c = self.decode_char(character).ok_or_else(|| untranslatable(character, self.0, Encoding::UTF8))?;
            out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            rest = after;
        }
    }

    /// The whole of `bytes` as text.
    pub fn text<'a>(&self, bytes: &'a [u8]) -> SqlResult<Cow<'a, str>> {
        if self.is_identity() {
            return utf8_text(bytes).map(Cow::Borrowed);
        }
        let mut out = Vec::with_capacity(bytes.len());
        self.decode(bytes, true, &mut out)?;
        Ok(utf8_text(&out)?.to_owned().into())
    }

    /// Converts the UTF-8 text in `buffer[start..]` to the encoding, in place.
    #[inline]
    pub fn encode(&self, buffer: &mut Vec<u8>, start: usize) -> SqlResult<()> {
        if self.is_identity() || buffer[start..].is_ascii() {
            return Ok(());
        }
        let text = buffer.split_off(start);
        match utf8_text(&text)?.chars().find(|c| !self.encode_char(*c, buffer)) {
            Some(c) => Err(untranslatable(c.to_string().as_bytes(), Encoding::UTF8, self.0)),
            None => Ok(()),
        }
    }

    /// Appends `text` in the encoding, with a question mark for each character that the encoding lacks.
    pub fn encode_lossy(&self, text: &str, out: &mut Vec<u8>) {
        for c in text.chars() {
            if !self.encode_char(c, out) {
                out.push(b'?');
            }
        }
    }

    /// Appends a character, or returns false if the encoding lacks it.
    fn encode_char(&self, c: char, out: &mut Vec<u8>) -> bool {
        let (mut source, mut target) = ([0; 4], [0; 8]);
        let source = &*c.encode_utf8(&mut source);
        let Some(charset) = self.charset().filter(|_| !c.is_ascii()) else {
            out.extend_from_slice(source.as_bytes());
            return true;
        };
        if c.is_control() && matches!(self.0.conversion(), Conversion::Iso(_)) {
            out.push(c as u8);
            return true;
        }
        let (result, _, length) = charset.new_encoder().encode_from_utf8_without_replacement(source, &mut target, true);
        let encoded = &target[..length];
        // Browsers substitute similar characters, and know some that PostgreSQL does not.
        let exists =
            result == EncoderResult::InputEmpty && self.is_well_formed(encoded) && self.decode_char(encoded) == Some(c);
        out.extend_from_slice(if exists { encoded } else { &[] });
        exists
    }

    /// `None` if the bytes are UTF-8 already.
    fn charset(&self) -> Option<&'static charsets::Encoding> {
        match self.0.conversion() {
            Conversion::Iso(charset)
            | Conversion::CodePage(charset, _)
            | Conversion::Euc(charset)
            | Conversion::DoubleByte(charset) => Some(charset),
            Conversion::None | Conversion::Unsupported => None,
        }
    }

    /// The length of the character that `bytes` begin with; `None` if there are none.
    fn length(&self, bytes: &[u8]) -> Option<usize> {
        let lead = *bytes.first()?;
        Some(match (self.0.conversion(), lead) {
            (Conversion::DoubleByte(charset), 0x80..)
                if charset == charsets::GB18030 && bytes.get(1).is_some_and(u8::is_ascii_digit) =>
            {
                4
            }
            (Conversion::None, _) => utf8_length(lead),
            (Conversion::Euc(charset), 0x8f) if charset == charsets::EUC_JP => 3,
            // Half-width katakana.
            (Conversion::DoubleByte(charset), 0xa1..=0xdf) if charset == charsets::SHIFT_JIS => 1,
            (Conversion::Euc(_) | Conversion::DoubleByte(_), 0x80..) => 2,
            _ => 1,
        })
    }

    fn is_well_formed(&self, character: &[u8]) -> bool {
        let Some((lead, trail)) = character.split_first() else { return false };
        let is_euc = |byte: &u8| (0xa1..=0xfe).contains(byte);
        let in_range = match self.0.conversion() {
            Conversion::Euc(charset) => {
                (is_euc(lead) || charset == charsets::EUC_JP && matches!(lead, 0x8e | 0x8f)) && trail.iter().all(is_euc)
            }
            _ => !character.contains(&0),
        };
        in_range && Some(character.len()) == self.length(character)
    }

    fn decode_char(&self, character: &[u8]) -> Option<char> {
        match (self.0.conversion(), character) {
            (Conversion::Iso(_), [control @ 0x80..=0x9f]) => return Some(char::from(*control)),
            (Conversion::CodePage(_, undefined), [byte]) if undefined.contains(byte) => return None,
            _ => {}
        }
        let (mut decoder, mut target) = (self.charset()?.new_decoder_without_bom_handling(), [0; 16]);
        let (result, _, length) = decoder.decode_to_utf8_without_replacement(character, &mut target, true);
        let c = std::str::from_utf8(&target[..length]).ok()?.parse::<char>().ok()?;
        (result == DecoderResult::InputEmpty && !c.is_control()).then_some(c)
    }
}

/// The bytes as text; 22021 if they are not UTF-8 or include a zero byte.
pub fn utf8_text(bytes: &[u8]) -> SqlResult<&str> {
    let text = std::str::from_utf8(bytes).ok().filter(|_| !bytes.contains(&0));
    text.ok_or_else(|| invalid_utf8(&bytes[valid_utf8_prefix(bytes).len()..]))
}

fn valid_utf8_prefix(bytes: &[u8]) -> &str {
    let text = std::str::from_utf8(bytes).unwrap_or_else(|_| bytes.utf8_chunks().next().map_or("", |c| c.valid()));
    text.find('\0').map_or(text, |end| &text[..end])
}

/// The length of the character that begins with this byte.
fn utf8_length(lead: u8) -> usize {
    match lead {
        0xc0..=0xdf => 2,
        0xe0..=0xef => 3,
        0xf0..=0xf7 => 4,
        _ => 1,
    }
}

/// `rest` starts with the invalid character.
fn invalid_utf8(rest: &[u8]) -> SqlError {
    invalid_bytes(Encoding::UTF8, &rest[..utf8_length(rest[0]).min(rest.len())])
}

fn invalid_bytes(encoding: Encoding, bytes: &[u8]) -> SqlError {
    SqlError::new(
        sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
        format!("invalid byte sequence for encoding \"{}\": {}", encoding.name(), hex(bytes)),
    )
}

fn untranslatable(bytes: &[u8], from: Encoding, to: Encoding) -> SqlError {
    let (bytes, from, to) = (hex(bytes), from.name(), to.name());
    let message =
        format!("character with byte sequence {bytes} in encoding \"{from}\" has no equivalent in encoding \"{to}\"");
    SqlError::new(sqlstate::UNTRANSLATABLE_CHARACTER, message)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("0x{byte:02x}")).collect::<Vec<_>>().join(" ")
}
