//! The encoding of a file without a byte order mark: UTF-8, or else what `chardetng` says.
//!
//! The detector takes a tie for Windows-1252, and the Latin code pages tie often: the same bytes spell `Třebíč` and `Tøebíè`. So its
//! verdict is refused if the file's letters also make up the alphabet of a language that has another code page.

use std::io::{BufRead, Read};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, WINDOWS_1250, WINDOWS_1252, WINDOWS_1254, WINDOWS_1257};

use crate::Error;
use crate::text::{Bytes, CHUNK_BYTES};

/// The letters of Czech, Slovak, Polish, Hungarian, Croatian, Romanian, Turkish, Lithuanian and Latvian that ASCII lacks.
static ALPHABETS: [(&Encoding, &str); 9] = [
    (WINDOWS_1250, "áčďéěíňóřšťúůýž"),
    (WINDOWS_1250, "áäčďéíľňóôšťúýž"),
    (WINDOWS_1250, "ąćęłńóśźż"),
    (WINDOWS_1250, "áéíóöőúüű"),
    (WINDOWS_1250, "čćđšž"),
    (WINDOWS_1250, "ăâîşţ"),
    (WINDOWS_1254, "âçğıİîöşûü"),
    (WINDOWS_1257, "ąčęėįšųūž"),
    (WINDOWS_1257, "āčēģīķļņšūž"),
];

/// The percentage of a file's letters that an alphabet must have. The rest may be in foreign names.
const ALPHABET_PERCENT_MIN: u64 = 90;

/// UTF-8 or Windows-1252. Any other encoding needs `--encoding`.
pub(crate) fn encoding_of(mut input: Bytes) -> Result<&'static Encoding, Error> {
    let (mut detector, mut counts) = (EncodingDetector::new(Iso2022JpDetection::Deny), [0; 256]);
    let (mut line, mut is_ascii) = (Vec::new(), true);
    while input.by_ref().take(CHUNK_BYTES as u64).read_until(b'\n', &mut line)? > 0 {
        if !line.is_ascii() {
            // A damaged file of UTF-8 must fail, because a code page would change all its other characters.
            if line.utf8_chunks().any(|chunk| !chunk.valid().is_ascii()) {
                return Ok(UTF_8);
            }
            is_ascii = false;
            // A sign by itself, as in `£5`, says nothing about the language.
            for word in line.split(|byte| *byte < b'@').filter(|word| word.len() > 1 && !word.is_ascii()) {
                detector.feed(word, false);
                detector.feed(b" ", false);
                word.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
            }
        }
        line.clear();
    }
    let choice =
        match (detector.guess(None, Utf8Detection::Deny), ALPHABETS.iter().find(|it| is_spelled_in(it, &counts))) {
            _ if is_ascii => return Ok(UTF_8),
            (guess, None) if guess == WINDOWS_1252 => return Ok(guess),
            (guess, rival) => rival.filter(|_| guess == WINDOWS_1252).map_or(guess, |(encoding, _)| encoding),
        };
    Err(Error::Unreadable(format!(
        "it is not UTF-8; name its encoding, as in --encoding {} or --encoding windows-1252",
        choice.name().to_lowercase()
    )))
}

/// True if the counted bytes are letters of the alphabet, and Windows-1252 reads one of them differently.
fn is_spelled_in((encoding, alphabet): &(&'static Encoding, &str), counts: &[u64; 256]) -> bool {
    let letters = format!("{alphabet}{}", alphabet.to_uppercase());
    let read = |encoding: &'static Encoding, byte: u8| encoding.decode_without_bom_handling(&[byte]).0.into_owned();
    let used = || (0x80..=u8::MAX).map(|byte| (byte, counts[usize::from(byte)])).filter(|(_, count)| *count > 0);
    let known = || used().filter(|(byte, _)| letters.contains(&read(encoding, *byte)));
    let (known_count, all): (u64, u64) = (known().map(|it| it.1).sum(), used().map(|it| it.1).sum());
    known_count * 100 >= all * ALPHABET_PERCENT_MIN
        && known().any(|(byte, _)| read(encoding, byte) != read(WINDOWS_1252, byte))
}
