//! What the GNU C library's order adds to ICU's.
//!
//! Both compare letters, then accents, then case. The C library ignores spaces, punctuation and symbols at those three levels, as
//! ICU does with `ka-shifted-kv-symbol`. Its fourth level compares these characters by their positions and code points:
//!
//! ```text
//! "a b"  <  "a-b"  <  "a_b"  <  "ab"  <  "ab-"  <  "a-B"  <  "a-c"
//! ```

use std::borrow::Cow;

/// The longest run of letters that one byte stands for.
const RUN_MAX: usize = 0xfd;

/// Makes each space the least character that is not ignored, for the languages that sort word by word.
pub(super) fn with_significant_spaces(text: &str) -> Cow<'_, str> {
    if text.contains(' ') { text.replace(' ', "¤").into() } else { text.into() }
}

/// The weights of the fourth level: the lengths of the runs of letters, and the ignored characters between them. No byte is zero.
pub(super) fn fourth_level(text: &str) -> Vec<u8> {
    let (mut weights, mut run) = (Vec::new(), 0);
    for character in text.chars() {
        if character.is_alphanumeric() || character == '$' {
            run += 1;
        } else {
            put_run(&mut weights, std::mem::take(&mut run));
            weights.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }
    put_run(&mut weights, run);
    weights
}

/// A longer run is greater, because a letter follows both an ignored character and the end of the text.
fn put_run(weights: &mut Vec<u8>, length: usize) {
    weights.extend(std::iter::repeat_n(u8::MAX, length / RUN_MAX));
    weights.push(1 + (length % RUN_MAX) as u8);
}
