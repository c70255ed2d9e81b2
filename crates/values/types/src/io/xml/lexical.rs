//! The characters, names and small tokens that content and a DOCTYPE have in common.

use sqlstate::{SqlError, SqlResult};

pub(super) const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

pub(super) fn is_char(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..=char::MAX)
}

pub(super) fn is_name(text: &str) -> bool {
    text.starts_with(is_name_start) && text.chars().all(is_name_char)
}

/// `NameStartChar` of XML 1.0, fifth edition.
fn is_name_start(character: char) -> bool {
    matches!(character,
        ':' | '_' | 'A'..='Z' | 'a'..='z' | '\u{c0}'..='\u{d6}' | '\u{d8}'..='\u{f6}' | '\u{f8}'..='\u{2ff}'
        | '\u{370}'..='\u{37d}' | '\u{37f}'..='\u{1fff}' | '\u{200c}'..='\u{200d}' | '\u{2070}'..='\u{218f}'
        | '\u{2c00}'..='\u{2fef}' | '\u{3001}'..='\u{d7ff}' | '\u{f900}'..='\u{fdcf}' | '\u{fdf0}'..='\u{fffd}'
        | '\u{10000}'..='\u{effff}')
}

pub(super) fn is_name_char(character: char) -> bool {
    is_name_start(character)
        || matches!(character, '-' | '.' | '0'..='9' | '\u{b7}' | '\u{300}'..='\u{36f}' | '\u{203f}'..='\u{2040}')
}

/// Splits the text after a `&` into the reference and the text after its `;`.
pub(super) fn split_reference(text: &str) -> SqlResult<(&str, &str)> {
    let parts = text.split_once(';').filter(|(reference, _)| reference.starts_with('#') || is_name(reference));
    parts.ok_or_else(|| malformed("A reference is not valid."))
}

/// The character of a reference. `number` is what stands between `&#` and `;`.
pub(super) fn referenced_char(number: &str) -> SqlResult<char> {
    let (digits, radix) = number.strip_prefix('x').map_or((number, 10), |digits| (digits, 16));
    let character = u32::from_str_radix(digits, radix).ok().and_then(char::from_u32);
    character
        .filter(|character| !digits.starts_with('+') && is_char(*character))
        .ok_or_else(|| malformed("A character reference is not valid."))
}

/// `comment` is what stands between `<!--` and `-->`.
pub(super) fn check_comment(comment: &str) -> SqlResult<()> {
    require(!comment.contains("--") && !comment.ends_with('-'), "A comment contains two hyphens.")
}

/// `instruction` is what stands between `<?` and `?>`.
pub(super) fn check_instruction(instruction: &str) -> SqlResult<()> {
    let target = instruction.split(SPACE).next().unwrap_or_default();
    let is_valid = is_name(target) && !target.eq_ignore_ascii_case("xml");
    require(is_valid, "The target of a processing instruction is not valid.")
}

pub(super) fn require(holds: bool, problem: &str) -> SqlResult<()> {
    if holds { Ok(()) } else { Err(malformed(problem)) }
}

pub(super) fn malformed(problem: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_XML_CONTENT, "invalid XML content").with_detail(problem)
}
