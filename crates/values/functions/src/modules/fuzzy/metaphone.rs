//! Metaphone in PostgreSQL's variant, whose rules differ from those of the published libraries.

use sqlstate::{SqlError, SqlResult};

const BYTES_MAX: usize = 255;

/// At most `length` sounds.
pub fn encode(text: &str, length: i32) -> SqlResult<String> {
    let too_long =
        |what: &str| SqlError::invalid_parameter(format!("{what} exceeds the maximum length of {BYTES_MAX} bytes"));
    let length = match usize::try_from(length).unwrap_or(0) {
        _ if text.is_empty() => return Ok(String::new()),
        _ if text.len() > BYTES_MAX => return Err(too_long("argument")),
        0 => return Err(SqlError::new(sqlstate::ZERO_LENGTH_CHARACTER_STRING, "output cannot be empty string")),
        length if length > BYTES_MAX => return Err(too_long("output")),
        length => length,
    };
    let word = text.trim_start_matches(|it: char| !it.is_ascii_alphabetic()).to_ascii_uppercase().into_bytes();
    let (first, mut read) = initial_sound(&word);
    let mut code = first.to_vec();
    while read < word.len() {
        let (next, letters) = sound(&word[..read], &word[read..]);
        code.extend_from_slice(next);
        read += letters;
    }
    Ok(code.into_iter().take(length).map(char::from).collect())
}

fn is_vowel(letter: u8) -> bool {
    b"AEIOU".contains(&letter)
}

/// The sound of the letters that are read differently at the start of a word, and their number.
fn initial_sound(word: &[u8]) -> (&[u8], usize) {
    match word {
        [b'A', b'E', ..] | [b'G' | b'K' | b'P', b'N', ..] | [b'W', b'H' | b'R', ..] => (&word[1..2], 2),
        [b'X', ..] => (b"S", 1),
        [letter, ..] if is_vowel(*letter) => (&word[..1], 1),
        _ => (b"", 0),
    }
}

/// The sound at the start of `rest`, and the number of its letters. `X` stands for "sh", and `0` for "th".
fn sound<'w>(before: &[u8], rest: &'w [u8]) -> (&'w [u8], usize) {
    match (before, rest) {
        ([.., previous], [letter, ..]) if previous == letter && *letter != b'C' => (b"", 1),
        (_, [b'C', b'I', b'A', ..] | [b'S' | b'T', b'I', b'A' | b'O', ..]) => (b"X", 1),
        ([.., b'M'], [b'B', ..])
        | ([.., b'C'], [b'K', ..])
        | ([.., b'S'], [b'C', b'E' | b'I' | b'Y', ..])
        | ([.., b'B' | b'D' | b'H', _, _] | [.., b'H', _, _, _], [b'G', b'H', ..])
        | ([.., b'C' | b'G' | b'P' | b'S' | b'T'], [b'H', ..])
        | (_, [b'G', b'N'] | [b'G', b'N', b'E', b'D', ..]) => (b"", 1),
        (_, [b'G', b'N', next, ..]) if !next.is_ascii_alphabetic() => (b"", 1),
        (_, [b'S', b'C', b'H', b'W', ..]) => (b"X", 3),
        ([.., b'S'], [b'C', b'H', ..]) | (_, [b'C', b'H', b'R', ..]) => (b"K", 2),
        (_, [b'C' | b'S', b'H', ..]) => (b"X", 2),
        (_, [b'T', b'H', ..]) => (b"0", 2),
        (_, [b'G' | b'P', b'H', ..]) => (b"F", 2),
        (_, [b'D', b'G', b'E' | b'I' | b'Y', ..]) => (b"J", 2),
        (_, [b'G', b'E' | b'I' | b'Y', ..]) => (b"J", 1),
        (_, [b'C', b'E' | b'I' | b'Y', ..] | [b'Z', ..]) => (b"S", 1),
        (_, [b'C' | b'G' | b'Q', ..]) => (b"K", 1),
        (_, [b'D', ..]) => (b"T", 1),
        (_, [b'V', ..]) => (b"F", 1),
        (_, [b'X', ..]) => (b"KS", 1),
        (_, [b'H' | b'W' | b'Y', next, ..]) if is_vowel(*next) => (&rest[..1], 1),
        (_, [letter, ..]) if b"BFJKLMNPRST".contains(letter) => (&rest[..1], 1),
        _ => (b"", 1),
    }
}
