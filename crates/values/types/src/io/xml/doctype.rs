//! Checks the syntax of a DOCTYPE, and collects the entities that it declares. The grammar is that of XML 1.0.

use sqlstate::{SqlError, SqlResult};

use super::entities::{Entities, Entity, Place};
use super::lexical::{
    SPACE, check_comment, check_instruction, is_name, is_name_char, malformed, referenced_char, require,
    split_reference,
};

const ATTRIBUTE_TYPES: [&str; 8] = ["CDATA", "ID", "IDREF", "IDREFS", "ENTITY", "ENTITIES", "NMTOKEN", "NMTOKENS"];

/// `doctype` is what stands between `<!DOCTYPE` and `>`.
pub(super) fn read(entities: &mut Entities, doctype: &str) -> SqlResult<()> {
    let mut parser = Parser { rest: doctype, entities };
    parser.skip_space();
    parser.name()?;
    if parser.skip_space() && parser.rest.starts_with(is_name_char) {
        parser.external_id(true)?;
        parser.entities.allow_undeclared();
        parser.skip_space();
    }
    if parser.eat("[") {
        parser.declarations()?;
        parser.expect("]")?;
        parser.skip_space();
    }
    valid(parser.rest.is_empty())
}

/// Reads the text of a parameter entity.
fn read_declarations(entities: &mut Entities, text: &str) -> SqlResult<()> {
    entities.allow_undeclared();
    let mut parser = Parser { rest: text, entities };
    parser.declarations()?;
    valid(parser.rest.is_empty())
}

struct Parser<'t, 'e> {
    rest: &'t str,
    entities: &'e mut Entities,
}

impl<'t> Parser<'t, '_> {
    /// Stops before the first text that begins no declaration.
    fn declarations(&mut self) -> SqlResult<()> {
        loop {
            self.skip_space();
            if self.eat("%") {
                let name = self.name()?;
                self.expect(";")?;
                self.entities.check_reference(name, Place::Declarations, read_declarations)?;
                self.entities.allow_undeclared();
            } else if self.eat("<!--") {
                check_comment(self.until("-->")?)?;
            } else if self.eat("<?") {
                check_instruction(self.until("?>")?)?;
            } else if self.eat("<!") {
                self.declaration()?;
            } else {
                return Ok(());
            }
        }
    }

    /// A declaration may contain references to parameter entities only if such an entity supplies it.
    fn declaration(&mut self) -> SqlResult<()> {
        if !self.entities.is_within_entity() {
            return self.expanded_declaration();
        }
        let mut expanded = String::new();
        self.expand_into(&mut expanded)?;
        self.expect(">")?;
        expanded.push('>');
        Parser { rest: &expanded, entities: &mut *self.entities }.expanded_declaration()
    }

    /// Copies the text before the next `>`, and replaces the references outside its literals. A declaration, a literal and a
    /// group of a content model must each end in the entity in which they begin.
    fn expand_into(&mut self, expanded: &mut String) -> SqlResult<()> {
        let mut open_groups = 0_isize;
        while let Some(next) = self.rest.chars().next().filter(|next| *next != '>') {
            interrupt::checkpoint();
            self.rest = &self.rest[next.len_utf8()..];
            match next {
                '"' | '\'' => {
                    let quote = if next == '"' { "\"" } else { "'" };
                    expanded.extend([quote, self.until(quote)?, quote]);
                }
                '%' if self.rest.starts_with(is_name_char) => {
                    let name = self.until(";")?;
                    expanded.push(' ');
                    self.entities.expand(name, |entities, text| {
                        let mut parser = Parser { rest: text, entities };
                        parser.expand_into(expanded)?;
                        valid(parser.rest.is_empty())
                    })?;
                    expanded.push(' ');
                }
                '(' | ')' if expanded.starts_with("ELEMENT") => {
                    open_groups += if next == '(' { 1 } else { -1 };
                    valid(open_groups >= 0)?;
                    expanded.push(next);
                }
                _ => expanded.push(next),
            }
        }
        valid(open_groups == 0)
    }

    fn expanded_declaration(&mut self) -> SqlResult<()> {
        let keyword = self.token();
        self.space()?;
        match keyword {
            "ELEMENT" => self.element()?,
            "ATTLIST" => self.attribute_list()?,
            "ENTITY" => self.entity()?,
            "NOTATION" => {
                self.name()?;
                self.space()?;
                self.external_id(false)?;
            }
            _ => return Err(invalid()),
        }
        self.skip_space();
        self.expect(">")
    }

    fn element(&mut self) -> SqlResult<()> {
        self.name()?;
        self.space()?;
        if !self.eat("(") {
            return valid(matches!(self.token(), "EMPTY" | "ANY"));
        }
        self.skip_space();
        if !self.eat("#PCDATA") {
            return self.children();
        }
        let has_elements = self.further_choices(is_name)?;
        valid(self.eat("*") || !has_elements)
    }

    /// Reads a content model after its first `(`.
    fn children(&mut self) -> SqlResult<()> {
        // The separator of each open group, once it has one.
        let mut groups: Vec<Option<char>> = vec![None];
        loop {
            self.skip_space();
            if self.eat("(") {
                groups.push(None);
                continue;
            }
            self.name()?;
            loop {
                self.rest = self.rest.strip_prefix(['?', '*', '+']).unwrap_or(self.rest);
                let Some(of_group) = groups.last_mut() else { return Ok(()) };
                self.skip_space();
                if !self.eat(")") {
                    let separator = self.one_of(['|', ','])?;
                    valid(*of_group.get_or_insert(separator) == separator)?;
                    break;
                }
                groups.pop();
            }
        }
    }

    /// Reads the choices after the first, and the `)`. Returns whether there are any.
    fn further_choices(&mut self, is_valid: fn(&str) -> bool) -> SqlResult<bool> {
        let mut has_any = false;
        self.skip_space();
        while self.eat("|") {
            self.skip_space();
            valid(is_valid(self.token()))?;
            self.skip_space();
            has_any = true;
        }
        self.expect(")")?;
        Ok(has_any)
    }

    fn enumeration(&mut self, is_valid: fn(&str) -> bool) -> SqlResult<()> {
        self.expect("(")?;
        self.skip_space();
        valid(is_valid(self.token()))?;
        self.further_choices(is_valid).map(|_| ())
    }

    fn attribute_list(&mut self) -> SqlResult<()> {
        self.name()?;
        while self.skip_space() && !self.rest.starts_with('>') {
            self.name()?;
            self.space()?;
            match self.token() {
                "" => self.enumeration(|token| !token.is_empty())?,
                "NOTATION" => {
                    self.space()?;
                    self.enumeration(is_name)?;
                }
                ty => valid(ATTRIBUTE_TYPES.contains(&ty))?,
            }
            self.space()?;
            if self.eat("#REQUIRED") || self.eat("#IMPLIED") {
                continue;
            }
            if self.eat("#FIXED") {
                self.space()?;
            }
            let default = self.literal()?;
            self.entities.check_attribute_value(default)?;
        }
        Ok(())
    }

    fn entity(&mut self) -> SqlResult<()> {
        let is_parameter = self.eat("%");
        if is_parameter {
            self.space()?;
        }
        let name = self.name()?;
        self.space()?;
        let entity = if self.rest.starts_with(is_name_char) {
            self.external_id(true)?;
            if !is_parameter && self.skip_space() && self.eat("NDATA") {
                self.space()?;
                self.name()?;
                Entity::Unparsed
            } else {
                Entity::External
            }
        } else {
            let (value, mut text) = (self.literal()?, String::new());
            push_replacement_text(self.entities, value, &mut text)?;
            Entity::Internal(text.into())
        };
        self.entities.declare(name, is_parameter, entity);
        Ok(())
    }

    /// Only a notation can have a public identifier without an address.
    fn external_id(&mut self, needs_address: bool) -> SqlResult<()> {
        let keyword = self.token();
        valid(matches!(keyword, "SYSTEM" | "PUBLIC"))?;
        self.space()?;
        let first = self.literal()?;
        if keyword == "SYSTEM" {
            return Ok(());
        }
        valid(first.chars().all(|it| it.is_ascii_alphanumeric() || " \r\n-'()+,./:=?;!*#@$_%".contains(it)))?;
        if self.skip_space() && !self.rest.starts_with('>') {
            self.literal().map(|_| ())
        } else {
            valid(!needs_address)
        }
    }

    // ---- tokens ----

    /// Returns whether there was any. Every loop of the parser comes here.
    fn skip_space(&mut self) -> bool {
        interrupt::checkpoint();
        let before = self.rest.len();
        self.rest = self.rest.trim_start_matches(SPACE);
        self.rest.len() < before
    }

    fn space(&mut self) -> SqlResult<()> {
        valid(self.skip_space())
    }

    fn eat(&mut self, expected: &str) -> bool {
        let after = self.rest.strip_prefix(expected);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn expect(&mut self, expected: &str) -> SqlResult<()> {
        valid(self.eat(expected))
    }

    fn one_of(&mut self, expected: [char; 2]) -> SqlResult<char> {
        let found = self.rest.chars().next().filter(|next| expected.contains(next)).ok_or_else(invalid)?;
        self.rest = &self.rest[found.len_utf8()..];
        Ok(found)
    }

    /// The name characters that follow, which may be none.
    fn token(&mut self) -> &'t str {
        let end = self.rest.find(|character: char| !is_name_char(character)).unwrap_or(self.rest.len());
        let (token, rest) = self.rest.split_at(end);
        self.rest = rest;
        token
    }

    fn name(&mut self) -> SqlResult<&'t str> {
        let name = self.token();
        valid(is_name(name)).map(|()| name)
    }

    fn until(&mut self, end: &str) -> SqlResult<&'t str> {
        let (text, rest) = self.rest.split_once(end).ok_or_else(invalid)?;
        self.rest = rest;
        Ok(text)
    }

    fn literal(&mut self) -> SqlResult<&'t str> {
        let quote = self.one_of(['"', '\''])?;
        self.until(if quote == '"' { "\"" } else { "'" })
    }
}

/// Replaces the references to characters and parameter entities in the value of an entity. Those to general entities are
/// resolved where it is used.
fn push_replacement_text(entities: &mut Entities, mut value: &str, text: &mut String) -> SqlResult<()> {
    require(entities.is_within_entity() || !value.contains('%'), "The value of an entity contains \"%\".")?;
    while let Some(start) = value.find(['&', '%']) {
        interrupt::checkpoint();
        text.push_str(&value[..start]);
        let (reference, after) = split_reference(&value[start + 1..])?;
        if value[start..].starts_with('%') {
            entities.expand(reference, |entities, inner| push_replacement_text(entities, inner, text))?;
        } else if let Some(number) = reference.strip_prefix('#') {
            text.push(referenced_char(number)?);
        } else {
            text.extend(["&", reference, ";"]);
        }
        value = after;
    }
    text.push_str(value);
    Ok(())
}

fn valid(holds: bool) -> SqlResult<()> {
    if holds { Ok(()) } else { Err(invalid()) }
}

fn invalid() -> SqlError {
    malformed("The DOCTYPE is not valid.")
}
