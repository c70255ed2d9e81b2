//! The entities that a document declares, and the rules for references to them.
//!
//! No entity is fetched. Its text is checked once for each kind of place in which it is used, so the work is in proportion
//! to the input. Only a parameter entity within a declaration is expanded, up to a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use sqlstate::SqlResult;

use super::lexical::{is_name, malformed, referenced_char, require, split_reference};

const PREDEFINED: [&str; 5] = ["amp", "apos", "gt", "lt", "quot"];

/// How deep references may be nested, as in libxml2. An entity that refers to itself exceeds it.
const DEPTH_MAX: usize = 40;

/// How much text the references within declarations may supply together. It is libxml2's limit for one text.
const EXPANDED_BYTES_MAX: usize = 10_000_000;

#[derive(Clone)]
pub(super) enum Entity {
    /// Its replacement text.
    Internal(Rc<str>),
    External,
    Unparsed,
}

/// Where a reference stands. Those among the declarations refer to parameter entities.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Content,
    Attribute,
    Declarations,
}

/// Checks the replacement text of an entity.
type Check = fn(&mut Entities, &str) -> SqlResult<()>;

#[derive(Default)]
pub(super) struct Entities {
    general: BTreeMap<String, Entity>,
    parameters: BTreeMap<String, Entity>,
    checked: BTreeSet<(Place, String)>,
    /// The number of entities whose texts are being checked.
    depth: usize,
    expanded_bytes: usize,
    is_standalone: bool,
    /// Whether declarations outside the document may exist.
    may_be_incomplete: bool,
}

impl Entities {
    pub fn new(is_standalone: bool) -> Entities {
        Entities { is_standalone, ..Entities::default() }
    }

    /// The first declaration of a name counts.
    pub fn declare(&mut self, name: &str, is_parameter: bool, entity: Entity) {
        let declared = if is_parameter { &mut self.parameters } else { &mut self.general };
        declared.entry(name.to_owned()).or_insert(entity);
    }

    /// Records an external subset or a reference to a parameter entity. XML then allows entities that are not declared.
    pub fn allow_undeclared(&mut self) {
        self.may_be_incomplete = !self.is_standalone;
    }

    pub fn is_within_entity(&self) -> bool {
        self.depth > 0
    }

    /// `reference` is what stands between `&` or `%` and `;`.
    pub fn check_reference(&mut self, reference: &str, place: Place, check: Check) -> SqlResult<()> {
        let entity = if place == Place::Declarations {
            self.parameters.get(reference)
        } else if let Some(number) = reference.strip_prefix('#') {
            return referenced_char(number).map(|_| ());
        } else if PREDEFINED.contains(&reference) {
            return Ok(());
        } else {
            self.general.get(reference)
        };
        match entity.cloned() {
            Some(Entity::Internal(text)) => self.check_once(reference, place, &text, check),
            Some(Entity::External) => require(place != Place::Attribute, "An attribute refers to an external entity."),
            Some(Entity::Unparsed) => Err(malformed("A reference names an unparsed entity.")),
            None => self.check_undeclared(reference),
        }
    }

    pub fn check_attribute_value(&mut self, value: &str) -> SqlResult<()> {
        require(!value.contains('<'), "The value of an attribute contains \"<\".")?;
        for part in value.split('&').skip(1) {
            interrupt::checkpoint();
            self.check_reference(split_reference(part)?.0, Place::Attribute, Entities::check_attribute_value)?;
        }
        Ok(())
    }

    /// Passes the text of a parameter entity to `read`, if the document has it.
    pub fn expand(&mut self, name: &str, read: impl FnOnce(&mut Entities, &str) -> SqlResult<()>) -> SqlResult<()> {
        match self.parameters.get(name).cloned() {
            Some(Entity::Internal(text)) => {
                self.expanded_bytes += text.len();
                require(self.expanded_bytes <= EXPANDED_BYTES_MAX, "Parameter entities supply too much text.")?;
                self.enter(&text, read)
            }
            Some(Entity::External | Entity::Unparsed) => Ok(()),
            None => self.check_undeclared(name),
        }
    }

    fn check_undeclared(&self, name: &str) -> SqlResult<()> {
        require(self.may_be_incomplete && is_name(name), "An entity is not defined.")
    }

    fn enter(&mut self, text: &str, read: impl FnOnce(&mut Entities, &str) -> SqlResult<()>) -> SqlResult<()> {
        require(self.depth < DEPTH_MAX, "An entity refers to itself, or entities are nested too deeply.")?;
        self.depth += 1;
        read(self, text)?;
        self.depth -= 1;
        Ok(())
    }

    fn check_once(&mut self, name: &str, place: Place, text: &str, check: Check) -> SqlResult<()> {
        let key = (place, name.to_owned());
        if !self.checked.contains(&key) {
            self.enter(text, check)?;
            self.checked.insert(key);
        }
        Ok(())
    }
}
