//! Sets of characters, classified as PostgreSQL does in the locale C.UTF-8.

use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::Options;
use crate::letter_case::{lower_char, upper_char};

pub(super) type CharSet = ClassUnicode;

const ALNUM: &str = r"[\p{Alphabetic}\p{Nd}]";
const SPACE: &str = r"[\s--[\x85\xa0\u2007\u202f]]";
const PRINT: &str = r"[\p{Assigned}--[\p{Cc}\u2028\u2029]]";

/// The set that `[:name:]` stands for.
pub(super) fn named(name: &str, options: Options) -> Option<CharSet> {
    let definition = match name {
        "upper" | "lower" if options.case_insensitive => return named("alpha", options),
        "alnum" => ALNUM,
        "alpha" => &format!("[{ALNUM}--0-9]"),
        "ascii" => r"[\x00-\x7f]",
        "blank" => r"[ \t]",
        "cntrl" => r"\p{Cc}",
        "digit" => "[0-9]",
        "graph" => &format!("[{PRINT}--{SPACE}]"),
        "lower" => r"[\p{Lowercase}\u01c5\u01c8\u01cb\u01f2]",
        "print" => PRINT,
        "punct" => &format!("[{PRINT}--[{SPACE}{ALNUM}]]"),
        "space" => SPACE,
        "upper" => r"[\p{Uppercase}\p{Lt}]",
        "word" => &format!("[{ALNUM}_]"),
        "xdigit" => "[0-9A-Fa-f]",
        _ => return None,
    };
    let HirKind::Class(Class::Unicode(mut set)) = regex_syntax::parse(definition).ok()?.into_kind() else {
        return None;
    };
    if options.is_ascii && name != "cntrl" {
        set.intersect(&range(0, 0x7f, Options::default()));
    }
    Some(set)
}

/// The characters with the codes `first..=last`. An escape can name a code that no character has.
pub(super) fn range(first: u32, last: u32, options: Options) -> CharSet {
    let mut chars = (first..=last.min(u32::from(char::MAX))).filter_map(char::from_u32);
    let Some(start) = chars.next() else { return CharSet::empty() };
    let end = chars.next_back().unwrap_or(start);
    let mut ranges = vec![ClassUnicodeRange::new(start, end)];
    if options.case_insensitive {
        let last_cased = if options.is_ascii { 'z' } else { LAST_CASED };
        let other_cases = (start..=end.min(last_cased)).flat_map(|c| [lower_char(c), upper_char(c)]);
        ranges.extend(other_cases.filter(|c| !(start..=end).contains(c)).map(|c| ClassUnicodeRange::new(c, c)));
    }
    CharSet::new(ranges)
}

/// The characters that are not in `set`. The library's `negate` keeps the two beside the surrogates if the set has both.
pub(super) fn others(set: &CharSet) -> CharSet {
    let mut others = range(0, char::MAX.into(), Options::default());
    others.difference(set);
    others
}

/// Only the first two planes of Unicode have letters with case.
const LAST_CASED: char = '\u{1ffff}';

pub(super) fn contains(set: &CharSet, c: char) -> bool {
    let ranges = set.ranges();
    ranges.get(ranges.partition_point(|range| range.end() < c)).is_some_and(|range| range.start() <= c)
}

pub fn is_alphanumeric(c: char) -> bool {
    static SET: LazyLock<CharSet> =
        LazyLock::new(|| named("alnum", Options::default()).expect("the class is defined above"));
    if c.is_ascii() { c.is_ascii_alphanumeric() } else { contains(&SET, c) }
}

pub(super) fn is_word(c: char, is_ascii: bool) -> bool {
    c == '_' || (c.is_ascii() || !is_ascii) && is_alphanumeric(c)
}

/// The code of `[.name.]`: a single character, or the POSIX name of one.
pub(super) fn collating_element(name: &str) -> Option<u32> {
    /// Runs of consecutive codes; `/` separates the names of one character.
    const NAMES: [(u32, &str); 4] = [
        (
            0,
            "NUL SOH STX ETX EOT ENQ ACK BEL/alert BS/backspace HT/tab LF/newline VT/vertical-tab FF/form-feed \
             CR/carriage-return SO SI DLE DC1 DC2 DC3 DC4 NAK SYN ETB CAN EM SUB ESC IS4/FS IS3/GS IS2/RS IS1/US space \
             exclamation-mark quotation-mark number-sign dollar-sign percent-sign ampersand apostrophe left-parenthesis \
             right-parenthesis asterisk plus-sign comma hyphen/hyphen-minus period/full-stop slash/solidus zero one two \
             three four five six seven eight nine colon semicolon less-than-sign equals-sign greater-than-sign \
             question-mark commercial-at",
        ),
        (0x5b, "left-square-bracket backslash/reverse-solidus right-square-bracket circumflex/circumflex-accent"),
        (0x5f, "underscore/low-line grave-accent"),
        (0x7b, "left-brace/left-curly-bracket vertical-line right-brace/right-curly-bracket tilde DEL"),
    ];
    if let Ok(c) = name.parse::<char>() {
        return Some(c.into());
    }
    let mut all = NAMES.iter().flat_map(|(first, names)| (*first..).zip(names.split(' ')));
    all.find(|(_, names)| names.split('/').any(|known| known == name)).map(|(code, _)| code)
}
