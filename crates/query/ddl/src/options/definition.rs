//! The `(name = value, …)` list of CREATE AGGREGATE, CREATE COLLATION, CREATE OPERATOR and CREATE TYPE … AS RANGE.

use std::collections::BTreeSet;

use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, DefinitionValue, Name, ObjectName};
use types::Oid;

use crate::Editor;
use crate::editor::{kinds, lookup};

pub struct DefinitionList<'a>(pub &'a [ast::Definition]);

impl<'a> DefinitionList<'a> {
    /// The names that are not among `known`.
    pub fn unknown(&self, known: &'a [&str]) -> impl Iterator<Item = &'a str> {
        self.0
            .iter()
            .map(|it| it.name.as_str())
            .filter(|name| !known.iter().any(|known| known.eq_ignore_ascii_case(name)))
    }

    fn find(&self, name: &str) -> Option<&'a ast::Definition> {
        self.0.iter().rfind(|it| it.name.as_str().eq_ignore_ascii_case(name))
    }

    pub fn has(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    pub fn has_duplicates(&self) -> bool {
        let mut seen = BTreeSet::new();
        !self.0.iter().all(|it| seen.insert(it.name.as_str()))
    }

    fn value(&self, name: &str) -> SqlResult<Option<&'a DefinitionValue>> {
        let value = |it: &'a ast::Definition| {
            it.value
                .as_ref()
                .ok_or_else(|| SqlError::new(sqlstate::SYNTAX_ERROR, format!("{name} requires a parameter")))
        };
        self.find(name).map(value).transpose()
    }

    /// The name of a function or operator.
    pub fn name(&self, name: &str) -> SqlResult<Option<ObjectName>> {
        Ok(self.value(name)?.map(|value| match value {
            DefinitionValue::Name(ty) => lookup::object_name(&ty.names),
            DefinitionValue::Operator(operator) => ObjectName {
                database: None,
                schema: operator.schema.clone(),
                name: Name::new(operator.symbol.clone(), 0),
            },
            DefinitionValue::Text(text) | DefinitionValue::Number(text) => {
                lookup::object_name(&[Name::new(text.clone(), 0)])
            }
        }))
    }

    pub fn text(&self, name: &str) -> SqlResult<Option<String>> {
        Ok(self.name(name)?.map(|name| name.name.text))
    }

    pub fn ty(&self, editor: &Editor<'_>, name: &str) -> SqlResult<Option<Oid>> {
        match self.value(name)? {
            Some(DefinitionValue::Name(ty)) => Ok(Some(editor.binder().bind_type(ty)?.oid)),
            _ => self.name(name)?.map(|name| kinds::type_named(editor, &name)).transpose(),
        }
    }

    /// A name without a value is true.
    pub fn flag(&self, name: &str) -> SqlResult<bool> {
        if self.find(name).is_none_or(|it| it.value.is_none()) {
            return Ok(self.has(name));
        }
        self.text(name)?
            .and_then(|text| types::io::parse_bool(&text))
            .ok_or_else(|| SqlError::new(sqlstate::SYNTAX_ERROR, format!("{name} requires a Boolean value")))
    }
}
