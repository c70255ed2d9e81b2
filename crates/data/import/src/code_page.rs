//! The encoding of a file without a byte order mark: UTF-8, or else what `chardetng` says.
//!
//! Its verdict is accepted only if that reads like Windows-1252, because it takes some Western text for other code pages. It also says
//! Windows-1252 for a tie, and for the code pages of DOS and Mac OS, which it does not know. So garbled text is refused too.

use std::collections::BTreeSet;
use std::io::{BufRead, Read};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

use crate::Error;
use crate::text::{Bytes, CHUNK_BYTES};

const POUND_SIGN: u8 = 0xa3;

/// One in this many characters outside ASCII may be misplaced, as in a foreign name.
const MISPLACED_RATIO: usize = 50;

/// UTF-8 or Windows-1252. Any other encoding needs `--encoding`.
pub(crate) fn encoding_of(mut input: Bytes) -> Result<&'static Encoding, Error> {
    let (mut detector, mut line) = (EncodingDetector::new(Iso2022JpDetection::Deny), Vec::new());
    let (mut non_ascii, mut misplaced, mut has_control, mut used) = (0, 0, false, BTreeSet::<u8>::new());
    while input.by_ref().take(CHUNK_BYTES as u64).read_until(b'\n', &mut line)? > 0 {
        if !line.is_ascii() {
            // A damaged file of UTF-8 must fail, because a code page would change all its other characters.
            if line.utf8_chunks().any(|chunk| !chunk.valid().is_ascii()) {
                return Ok(UTF_8);
            }
            let text: Vec<char> = WINDOWS_1252.decode_without_bom_handling(&line).0.chars().collect();
            non_ascii += text.iter().filter(|letter| !letter.is_ascii()).count();
            misplaced += text.windows(3).filter(|it| is_misplaced(it[0], it[1], it[2])).count();
            has_control |= text.iter().any(|letter| letter.is_control() && !letter.is_ascii());
            // The detector would take `£5` for the Polish `Ł5`.
            line.split_mut(|byte| *byte < b'@').filter(|word| **word == [POUND_SIGN]).for_each(|word| word.fill(b'$'));
            used.extend(line.iter().filter(|byte| !byte.is_ascii()));
            detector.feed(&line, false);
        }
        line.clear();
    }
    let used = Vec::from_iter(used);
    let read = |encoding: &'static Encoding| encoding.decode_without_bom_handling(&used).0;
    let examples = match detector.guess(None, Utf8Detection::Deny) {
        _ if non_ascii == 0 => return Ok(UTF_8),
        guess if read(guess) != read(WINDOWS_1252) => guess.name().to_lowercase(),
        _ if has_control || misplaced * MISPLACED_RATIO > non_ascii => "windows-1250, --encoding macintosh".to_owned(),
        _ => return Ok(WINDOWS_1252),
    };
    Err(Error::Unreadable(format!(
        "it is not UTF-8; convert it, or name its encoding, as in --encoding {examples} or --encoding windows-1252"
    )))
}

/// True for a character that Western words rarely have in this position, as in `K”ln`, `Gyõr`, `Plzeò` and `Iðdýr`.
fn is_misplaced(before: char, letter: char, after: char) -> bool {
    match letter {
        'ð' | 'ý' | 'þ' => true,
        'ñ' | 'õ' => after.is_ascii() && !"aeiou".contains(after),
        'ì' | 'ù' => after.is_alphabetic(),
        'è' => before.is_alphabetic() && !before.is_ascii(),
        'ò' => before == 'e',
        'ë' => before.is_ascii_alphabetic() && !"aeiouy".contains(before) && after.is_alphabetic(),
        '‚' | '„' | 'Š' | 'Ž' | 'Ÿ' if before.is_lowercase() => true,
        '‘' | '’' | '–' | '—' | '…' | 'œ' => false,
        // The other characters above U+00FF have the bytes at which DOS and Mac OS have their letters.
        _ => (letter > 'ÿ' || "¡¢¤§".contains(letter)) && before.is_alphabetic() && after.is_alphabetic(),
    }
}
