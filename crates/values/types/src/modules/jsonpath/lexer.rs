//! The tokens of a path.

use crate::Numeric;
use sqlstate::{SqlError, SqlResult};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    Symbol(&'static str),
    /// A key or a keyword.
    Word(String),
    String(String),
    Variable(String),
    Number(Numeric),
}

/// Longer symbols come before their prefixes.
const SYMBOLS: [&str; 27] = [
    "**", "==", "!=", "<>", "<=", ">=", "&&", "||", "$", "@", ".", "*", "[", "]", "(", ")", "{", "}", ",", "?", "+",
    "-", "/", "%", "<", ">", "!",
];

pub(super) fn syntax_error(problem: &str, near: Option<&str>) -> SqlError {
    let place = near.map_or("at end".to_owned(), |near| format!("at or near \"{near}\""));
    SqlError::new(sqlstate::SYNTAX_ERROR, format!("{problem} {place} of jsonpath input"))
}

fn is_word_char(c: char) -> bool {
    !c.is_ascii_whitespace() && !"?%$.[]{}()|&!=<>@#,*:-+/\"".contains(c)
}

/// Each token with its source text.
pub(super) fn tokenize(text: &str) -> SqlResult<Vec<(Token, &str)>> {
    let (mut rest, mut tokens) = (text.trim_ascii_start(), Vec::new());
    while !rest.is_empty() {
        let start = rest;
        if let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").ok_or_else(|| syntax_error("unexpected end of comment", None))?.1;
        } else {
            tokens.push((take_token(&mut rest)?, &start[..start.len() - rest.len()]));
        }
        rest = rest.trim_ascii_start();
    }
    Ok(tokens)
}

fn take_token(rest: &mut &str) -> SqlResult<Token> {
    interrupt::checkpoint();
    let is_name = |text: &str| text.starts_with(|c| c == '"' || is_word_char(c));
    if rest.strip_prefix('.').unwrap_or(rest).starts_with(|c: char| c.is_ascii_digit()) {
        return take_number(rest).map(Token::Number);
    }
    if let Some(name) = rest.strip_prefix('$').filter(|name| is_name(name)) {
        *rest = name;
        return take_name(rest).map(Token::Variable);
    }
    if is_name(rest) {
        let token = if rest.starts_with('"') { Token::String } else { Token::Word };
        return take_name(rest).map(token);
    }
    let symbol = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol));
    let symbol = symbol.ok_or_else(|| syntax_error("syntax error", rest.get(..1)))?;
    *rest = &rest[symbol.len()..];
    Ok(Token::Symbol(if symbol == "<>" { "!=" } else { symbol }))
}

fn take_number(rest: &mut &str) -> SqlResult<Numeric> {
    fn after_digits(text: &str) -> &str {
        &text[crate::numeric::digits_length(text, 10)..]
    }
    let text = *rest;
    if let Some((radix, digits)) = crate::numeric::split_radix(text) {
        *rest = &digits[crate::numeric::digits_length(digits, radix)..];
        if rest.len() < digits.len() && !rest.starts_with(is_word_char) {
            return text[..text.len() - rest.len()].parse();
        }
    }
    *rest = text.strip_prefix('0').unwrap_or_else(|| after_digits(text));
    *rest = rest.strip_prefix('.').map_or(*rest, after_digits);
    let exponent = rest.strip_prefix(['e', 'E']).map(|after| after.strip_prefix(['+', '-']).unwrap_or(after));
    *rest = exponent.filter(|digits| digits.starts_with(|c: char| c.is_ascii_digit())).map_or(*rest, after_digits);
    let length = text.len() - rest.len();
    match rest.chars().next().filter(|c| is_word_char(*c)) {
        Some(junk) => Err(syntax_error("trailing junk after numeric literal", Some(&text[..length + junk.len_utf8()]))),
        None => text[..length].parse(),
    }
}

/// A quoted string or a bare word, both with the escapes of JavaScript.
fn take_name(rest: &mut &str) -> SqlResult<String> {
    let is_quoted = rest.starts_with('"');
    let mut chars = rest[usize::from(is_quoted)..].chars();
    let mut units: Vec<u16> = Vec::new();
    while is_quoted || chars.as_str().starts_with(is_word_char) {
        match chars.next().ok_or_else(|| syntax_error("unexpected end of quoted string", None))? {
            '"' => break,
            '\\' => take_escape(&mut chars, &mut units)
                .ok_or_else(|| syntax_error("invalid escape sequence", Some("\\")))?,
            c => units.extend(&*c.encode_utf16(&mut [0; 2])),
        }
    }
    *rest = chars.as_str();
    if units.contains(&0) {
        return Err(SqlError::new(sqlstate::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
            .with_detail("\\u0000 cannot be converted to text."));
    }
    String::from_utf16(&units)
        .map_err(|_| SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type jsonpath"))
}

fn take_escape(chars: &mut std::str::Chars<'_>, units: &mut Vec<u16>) -> Option<()> {
    let code = match chars.next()? {
        letter @ ('x' | 'u') => {
            let (digits, rest) = match chars.as_str().strip_prefix('{') {
                Some(braced) if letter == 'u' => braced.split_once('}')?,
                _ => chars.as_str().split_at_checked(if letter == 'x' { 2 } else { 4 })?,
            };
            *chars = rest.chars();
            u32::from_str_radix(digits, 16).ok()?
        }
        letter => "btnvfr".find(letter).map_or(u32::from(letter), |offset| 8 + offset as u32),
    };
    match u16::try_from(code) {
        Ok(unit) => units.push(unit),
        Err(_) => units.extend(&*char::from_u32(code)?.encode_utf16(&mut [0; 2])),
    }
    Some(())
}
