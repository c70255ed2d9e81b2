//! Text search configurations and dictionaries.

use std::sync::Arc;

use types::text_search::Definition;
use types::{Oid, SqlType};

#[derive(Clone, Debug, PartialEq)]
pub struct TextSearchDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub definition: Arc<Definition>,
}

/// Each kind has a namespace of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextSearchKind {
    Configuration,
    Dictionary,
}

impl TextSearchDescriptor {
    pub fn kind(&self) -> TextSearchKind {
        match *self.definition {
            Definition::Configuration(_) => TextSearchKind::Configuration,
            Definition::Dictionary { .. } => TextSearchKind::Dictionary,
        }
    }
}

impl TextSearchKind {
    /// The kind that the values of `regconfig` or `regdictionary` name.
    pub fn of_type(ty: SqlType) -> Option<TextSearchKind> {
        match ty {
            SqlType::REGCONFIG => Some(TextSearchKind::Configuration),
            SqlType::REGDICTIONARY => Some(TextSearchKind::Dictionary),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            TextSearchKind::Configuration => "text search configuration",
            TextSearchKind::Dictionary => "text search dictionary",
        }
    }
}
