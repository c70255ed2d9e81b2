//! Checks that text is well-formed XML content, as PostgreSQL's `xml_parse` does.
//!
//! `quick_xml` finds the tokens and pairs the tags. It does not check names, characters, references or the structure of a
//! document, and is lenient about attributes, so those checks are here. The declarations within a DOCTYPE are not read,
//! and no entity is expanded.

use std::collections::BTreeSet;

use quick_xml::Reader;
use quick_xml::events::Event;
use sqlstate::{SqlError, SqlResult};

const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];
const PREDEFINED_ENTITIES: [&str; 5] = ["amp", "apos", "gt", "lt", "quot"];

pub(super) fn check(text: &str) -> SqlResult<()> {
    let content = after_declaration(text).ok_or_else(|| malformed("The XML declaration is not valid."))?;
    require(content.chars().all(is_char), "A character is not allowed in XML.")?;
    // The reader would skip a byte order mark, which PostgreSQL takes for text.
    let tokens = content.trim_start_matches('\u{feff}');
    let mut checker = Checker { has_outer_text: tokens.len() < content.len(), ..Checker::default() };
    let mut reader = Reader::from_str(tokens);
    loop {
        interrupt::checkpoint();
        match reader.read_event().map_err(|error| malformed(&error.to_string()))? {
            Event::Start(tag) => {
                checker.element(text_of(&tag))?;
                checker.depth += 1;
            }
            Event::Empty(tag) => checker.element(text_of(&tag))?,
            // The reader refuses an end tag that closes nothing.
            Event::End(_) => checker.depth -= 1,
            Event::Text(characters) => {
                let characters = text_of(&characters);
                require(!characters.contains("]]>"), "The sequence \"]]>\" is not allowed in text.")?;
                checker.has_outer_text |= checker.depth == 0 && !characters.trim_start_matches(SPACE).is_empty();
            }
            Event::CData(_) => checker.has_outer_text |= checker.depth == 0,
            Event::GeneralRef(reference) => {
                checker.reference(text_of(&reference))?;
                checker.has_outer_text |= checker.depth == 0;
            }
            Event::Comment(comment) => {
                let comment = text_of(&comment);
                require(!comment.contains("--") && !comment.ends_with('-'), "A comment contains two hyphens.")?;
            }
            Event::PI(instruction) => {
                let target = text_of(&instruction).split(SPACE).next().unwrap_or_default();
                let is_valid = is_name(target) && !target.eq_ignore_ascii_case("xml");
                require(is_valid, "The target of a processing instruction is not valid.")?;
            }
            Event::Decl(_) => return Err(malformed("An XML declaration is allowed only at the start.")),
            Event::DocType(doctype) => {
                // The reader ignores the case of the keyword.
                require(tokens.contains("<!DOCTYPE"), "The keyword DOCTYPE must be in upper case.")?;
                checker.doctype(text_of(&doctype))?;
            }
            Event::Eof => return checker.finish(),
        }
    }
}

#[derive(Default)]
struct Checker {
    /// The number of open elements.
    depth: usize,
    /// The number of elements that are in no other.
    outer_elements: usize,
    has_outer_text: bool,
    /// A DOCTYPE makes the content a document.
    is_document: bool,
    may_declare_entities: bool,
}

impl Checker {
    /// `tag` is the name and the attributes.
    fn element(&mut self, tag: &str) -> SqlResult<()> {
        self.outer_elements += usize::from(self.depth == 0);
        let (name, mut rest) = tag.split_at(tag.find(SPACE).unwrap_or(tag.len()));
        require(is_name(name), "The name of an element is not valid.")?;
        let mut names = BTreeSet::new();
        while let Some((name, value, after)) = attribute(rest) {
            interrupt::checkpoint();
            // PostgreSQL ignores some declarations of namespaces, and so lets them repeat.
            require(names.insert(name) || name.starts_with("xmlns"), "An attribute is repeated.")?;
            require(!value.contains('<'), "The value of an attribute contains \"<\".")?;
            for part in value.split('&').skip(1) {
                self.reference(part.split_once(';').map_or("", |(reference, _)| reference))?;
            }
            rest = after;
        }
        require(rest.trim_start_matches(SPACE).is_empty(), "An attribute is not valid.")
    }

    /// `reference` is what stands between `&` and `;`.
    fn reference(&self, reference: &str) -> SqlResult<()> {
        let Some(number) = reference.strip_prefix('#') else {
            let is_known = PREDEFINED_ENTITIES.contains(&reference) || self.may_declare_entities && is_name(reference);
            return require(is_known, "An entity is not defined.");
        };
        let (digits, radix) = number.strip_prefix('x').map_or((number, 10), |digits| (digits, 16));
        let character = u32::from_str_radix(digits, radix).ok().and_then(char::from_u32);
        require(!digits.starts_with('+') && character.is_some_and(is_char), "A character reference is not valid.")
    }

    fn doctype(&mut self, doctype: &str) -> SqlResult<()> {
        let is_first = !self.is_document && self.outer_elements == 0 && !self.has_outer_text;
        self.is_document = true;
        // Both the value of an entity and the address of an external subset are in quotes.
        self.may_declare_entities = doctype.contains(['"', '\'', '%']);
        require(is_first, "A DOCTYPE is allowed only at the start.")
    }

    fn finish(&self) -> SqlResult<()> {
        require(self.depth == 0, "An element is not closed.")?;
        let is_one_element = self.outer_elements == 1 && !self.has_outer_text;
        require(!self.is_document || is_one_element, "A document must consist of exactly one element.")
    }
}

/// The text after the XML declaration, if it has one; `None` if that is not valid. PostgreSQL accepts any version and encoding.
fn after_declaration(text: &str) -> Option<&str> {
    let Some(mut rest) = text.strip_prefix("<?xml").filter(|rest| !rest.starts_with(is_name_char)) else {
        return Some(text);
    };
    for expected in ["version", "encoding", "standalone"] {
        match attribute(rest).filter(|(name, ..)| *name == expected) {
            Some(("standalone", value, _)) if !matches!(value, "yes" | "no") => return None,
            Some((_, _, after)) => rest = after,
            None if expected == "version" => return None,
            None => {}
        }
    }
    rest.trim_start_matches(SPACE).strip_prefix("?>")
}

/// Reads a space and `name="value"`. Returns the name, the value and the remaining text.
fn attribute(text: &str) -> Option<(&str, &str, &str)> {
    let (name, rest) = text.strip_prefix(SPACE)?.split_once('=')?;
    let (name, rest) = (name.trim_matches(SPACE), rest.trim_start_matches(SPACE));
    let quote = rest.chars().next().filter(|quote| matches!(quote, '"' | '\''))?;
    let (value, rest) = rest[1..].split_once(quote)?;
    is_name(name).then_some((name, value, rest))
}

fn is_char(character: char) -> bool {
    matches!(character, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..=char::MAX)
}

fn is_name(text: &str) -> bool {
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

fn is_name_char(character: char) -> bool {
    is_name_start(character)
        || matches!(character, '-' | '.' | '0'..='9' | '\u{b7}' | '\u{300}'..='\u{36f}' | '\u{203f}'..='\u{2040}')
}

/// The reader cuts its input only at ASCII characters, so a token is valid UTF-8.
fn text_of(token: &[u8]) -> &str {
    std::str::from_utf8(token).unwrap_or_default()
}

fn require(holds: bool, problem: &str) -> SqlResult<()> {
    if holds { Ok(()) } else { Err(malformed(problem)) }
}

fn malformed(problem: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_XML_CONTENT, "invalid XML content").with_detail(problem)
}
