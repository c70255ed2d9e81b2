//! The extension fuzzystrmatch: edit distances and phonetic codes.

mod daitch_mokotoff;
mod metaphone;

use rphonetic::{DoubleMetaphone, DoubleMetaphoneResult};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, SqlType};

use crate::native::{Module, Table, scalar};

pub(super) const MODULE: Module = Module { functions: &[FUNCTIONS], ..Module::EMPTY };

const FUNCTIONS: Table = &[
    scalar!("levenshtein", |a: &str, b: &str| distance(a, b, [1; 3], -1)),
    scalar!("levenshtein_with_costs", |a: &str, b: &str, insert: i32, delete: i32, replace: i32| {
        distance(a, b, [insert, delete, replace], -1)
    }),
    scalar!("levenshtein_less_equal", |a: &str, b: &str, most: i32| distance(a, b, [1; 3], most)),
    scalar!("levenshtein_less_equal_with_costs", |a: &str,
                                                  b: &str,
                                                  insert: i32,
                                                  delete: i32,
                                                  replace: i32,
                                                  most: i32| {
        distance(a, b, [insert, delete, replace], most)
    }),
    scalar!("soundex", |text: &str| soundex(text)),
    scalar!("difference", |a: &str, b: &str| {
        let (a, b) = (soundex(a), soundex(b));
        (0..SOUNDEX_LENGTH).filter(|at| a.as_bytes().get(*at) == b.as_bytes().get(*at)).count() as i32
    }),
    scalar!("metaphone", |text: &str, length: i32| metaphone::encode(text, length)),
    scalar!("dmetaphone", |text: &str| double_metaphone(text).primary()),
    // The crate writes a blank for a final J.
    scalar!("dmetaphone_alt", |text: &str| double_metaphone(text).alternate().trim_end().to_owned()),
    scalar!("daitch_mokotoff", |text: &str| daitch_mokotoff(text)),
];

/// PostgreSQL's limit on the arguments of `levenshtein`, whose time is quadratic.
const CHARACTERS_MAX: usize = 255;

const SOUNDEX_LENGTH: usize = 4;

/// The cost of the cheapest edits from `source` to `target`, but no more than `most + 1` unless `most` is negative.
fn distance(source: &str, target: &str, costs: [i32; 3], most: i32) -> SqlResult<i32> {
    let [insert, delete, replace] = costs.map(i64::from);
    let (from, to) = (source.chars().count(), target.chars().count());
    let in_range = |cost: i64| {
        i32::try_from(cost)
            .map_err(|_| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "levenshtein distance out of range"))
    };
    if from == 0 || to == 0 {
        return in_range(from as i64 * delete + to as i64 * insert);
    }
    if from.max(to) > CHARACTERS_MAX {
        let message = format!("levenshtein argument exceeds maximum length of {CHARACTERS_MAX} characters");
        return Err(SqlError::invalid_parameter(message));
    }
    // For each prefix of the source, its distance from the part of the target that has been read.
    let mut row: Vec<i64> = (0..=from).map(|length| length as i64 * delete).collect();
    for wanted in target.chars() {
        let mut diagonal = row[0];
        row[0] += insert;
        for (at, given) in source.chars().enumerate() {
            let replaced = diagonal + if given == wanted { 0 } else { replace };
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + insert).min(row[at] + delete);
        }
    }
    in_range(if most < 0 { row[from] } else { row[from].min(i64::from(most) + 1) })
}

/// Unlike in the census's rules, any character separates two consonants of one class, also H and W.
fn soundex(text: &str) -> String {
    let class = |byte: u8| match byte.to_ascii_uppercase() {
        b'B' | b'F' | b'P' | b'V' => b'1',
        b'C' | b'G' | b'J' | b'K' | b'Q' | b'S' | b'X' | b'Z' => b'2',
        b'D' | b'T' => b'3',
        b'L' => b'4',
        b'M' | b'N' => b'5',
        b'R' => b'6',
        b'A'..=b'Z' => b'0',
        other => other,
    };
    let word = text.trim_start_matches(|it: char| !it.is_ascii_alphabetic()).as_bytes();
    let Some(first) = word.first() else { return String::new() };
    let changes = word.windows(2).filter(|pair| pair[1].is_ascii_alphabetic() && class(pair[0]) != class(pair[1]));
    let digits = changes.map(|pair| class(pair[1])).filter(|digit| *digit != b'0').chain(std::iter::repeat(b'0'));
    std::iter::once(first.to_ascii_uppercase()).chain(digits).take(SOUNDEX_LENGTH).map(char::from).collect()
}

/// PostgreSQL reads bytes and knows only ASCII letters. The crate would cut other characters apart, and trim blanks.
fn double_metaphone(text: &str) -> DoubleMetaphoneResult {
    let is_kept = |at: usize, byte: u8| byte.is_ascii_graphic() || byte == b' ' && at > 0 && at + 1 < text.len();
    let ascii: String =
        text.bytes().enumerate().map(|(at, byte)| if is_kept(at, byte) { char::from(byte) } else { '?' }).collect();
    DoubleMetaphone::default().double_metaphone(&with_hard_ch(&ascii.to_ascii_uppercase()))
}

/// The crate misses the hard CH of names like "Ochs" and "van Michel". It reads CQ as that sound.
fn with_hard_ch(name: &str) -> String {
    let has_particle = name.starts_with("VAN ") || name.starts_with("VON ");
    let mut letters = name.as_bytes().to_vec();
    for (at, _) in name.match_indices("CH") {
        let (before, after) = (&name[..at], &name[at + 2..]);
        let is_hard = at < 2 && after.starts_with(['S', 'T']) || has_particle && !after.starts_with("AE");
        if is_hard && !before.ends_with(['C', 'S', 'T']) {
            letters[at + 1] = b'Q';
        }
    }
    letters.into_iter().map(char::from).collect()
}

fn daitch_mokotoff(text: &str) -> Datum {
    let codes = daitch_mokotoff::encode(text);
    if codes.is_empty() {
        return Datum::Null;
    }
    Datum::array(SqlType::TEXT, codes.into_iter().map(Datum::text).collect())
}
