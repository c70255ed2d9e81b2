//! Checks that text is well-formed XML content, as PostgreSQL's `xml_parse` does.
//!
//! `quick_xml` finds the tokens and pairs the tags. It does not check names, characters, references or the structure of a
//! document, and is lenient about attributes, so those checks are here.

mod doctype;
mod entities;
mod lexical;

use std::collections::BTreeSet;

use quick_xml::Reader;
use quick_xml::events::Event;
use sqlstate::SqlResult;

use self::entities::{Entities, Place};
use self::lexical::{SPACE, check_comment, check_instruction, is_char, is_name, is_name_char, malformed, require};

pub(super) fn check(text: &str) -> SqlResult<()> {
    let (content, is_standalone) =
        after_declaration(text).ok_or_else(|| malformed("The XML declaration is not valid."))?;
    require(content.chars().all(is_char), "A character is not allowed in XML.")?;
    check_content(&mut Entities::new(is_standalone), content)
}

/// `content` is the whole input, or the text of an entity.
fn check_content(entities: &mut Entities, content: &str) -> SqlResult<()> {
    // The reader would skip a byte order mark, which PostgreSQL takes for text.
    let tokens = content.trim_start_matches('\u{feff}');
    let has_outer_text = tokens.len() < content.len();
    let mut checker = Checker { entities, depth: 0, outer_elements: 0, has_outer_text, is_document: false };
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
                checker.entities.check_reference(text_of(&reference), Place::Content, check_content)?;
                checker.has_outer_text |= checker.depth == 0;
            }
            Event::Comment(comment) => check_comment(text_of(&comment))?,
            Event::PI(instruction) => check_instruction(text_of(&instruction))?,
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

struct Checker<'e> {
    entities: &'e mut Entities,
    /// The number of open elements.
    depth: usize,
    /// The number of elements that are in no other.
    outer_elements: usize,
    has_outer_text: bool,
    /// A DOCTYPE makes the content a document.
    is_document: bool,
}

impl Checker<'_> {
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
            self.entities.check_attribute_value(value)?;
            rest = after;
        }
        require(rest.trim_start_matches(SPACE).is_empty(), "An attribute is not valid.")
    }

    fn doctype(&mut self, text: &str) -> SqlResult<()> {
        let is_first = !self.is_document && self.outer_elements == 0 && !self.has_outer_text;
        require(is_first && !self.entities.is_within_entity(), "A DOCTYPE is allowed only at the start.")?;
        self.is_document = true;
        doctype::read(self.entities, text)
    }

    fn finish(&self) -> SqlResult<()> {
        require(self.depth == 0, "An element is not closed.")?;
        let is_one_element = self.outer_elements == 1 && !self.has_outer_text;
        require(!self.is_document || is_one_element, "A document must consist of exactly one element.")
    }
}

/// The text after the XML declaration, if it has one, and whether that says `standalone="yes"`. `None` if it is not valid.
/// PostgreSQL accepts any version and encoding.
fn after_declaration(text: &str) -> Option<(&str, bool)> {
    let Some(mut rest) = text.strip_prefix("<?xml").filter(|rest| !rest.starts_with(is_name_char)) else {
        return Some((text, false));
    };
    let mut is_standalone = false;
    for expected in ["version", "encoding", "standalone"] {
        match attribute(rest).filter(|(name, ..)| *name == expected) {
            Some(("standalone", value, _)) if !matches!(value, "yes" | "no") => return None,
            Some((name, value, after)) => {
                is_standalone = name == "standalone" && value == "yes";
                rest = after;
            }
            None if expected == "version" => return None,
            None => {}
        }
    }
    Some((rest.trim_start_matches(SPACE).strip_prefix("?>")?, is_standalone))
}

/// Reads a space and `name="value"`. Returns the name, the value and the remaining text.
fn attribute(text: &str) -> Option<(&str, &str, &str)> {
    let (name, rest) = text.strip_prefix(SPACE)?.split_once('=')?;
    let (name, rest) = (name.trim_matches(SPACE), rest.trim_start_matches(SPACE));
    let quote = rest.chars().next().filter(|quote| matches!(quote, '"' | '\''))?;
    let (value, rest) = rest[1..].split_once(quote)?;
    is_name(name).then_some((name, value, rest))
}

/// The reader cuts its input only at ASCII characters, so a token is valid UTF-8.
fn text_of(token: &[u8]) -> &str {
    std::str::from_utf8(token).unwrap_or_default()
}
