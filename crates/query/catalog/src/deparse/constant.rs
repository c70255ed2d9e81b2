//! Constants.

use types::{Datum, Definitions, Environment, EvalContext, Oid, SqlType};

use super::Deparser;
use crate::snapshot::CatalogDefinitions;

impl Deparser<'_> {
    /// A literal, followed by a cast unless the parser would give it that type anyway.
    pub fn constant(self, value: &Datum, ty: SqlType) -> String {
        let literal = self.literal(value, ty);
        let is_self_typed = match value {
            Datum::Null => false,
            Datum::Bool(_) | Datum::Int4(_) | Datum::Numeric(_) => !literal.starts_with('\''),
            _ => ty.oid == SqlType::UNKNOWN.oid,
        };
        // Only the modifier of an interval is part of its constant. Others are applied by a cast.
        let ty = if matches!(value, Datum::Interval(_)) { ty } else { ty.base() };
        if is_self_typed { literal } else { format!("{literal}::{}", self.type_name(ty)) }
    }

    /// A literal without a cast.
    pub fn literal(self, value: &Datum, ty: SqlType) -> String {
        match value {
            Datum::Null => "NULL".to_owned(),
            Datum::Bool(value) => value.to_string(),
            Datum::Int4(number) if *number >= 0 => number.to_string(),
            value => {
                let text = self.value_text(value, ty);
                // `1.5` is read as numeric, but `1` as an integer.
                let is_decimal = text.starts_with(|c: char| c.is_ascii_digit()) && text.contains(['.', 'e', 'E']);
                if is_decimal && matches!(value, Datum::Numeric(_)) { text } else { quoted(&text) }
            }
        }
    }

    /// A stored expression depends on the types of its constants, so the catalog has them.
    pub fn value_text(self, value: &Datum, ty: SqlType) -> String {
        // A definition must be printed in every locale, also in one under which money has no text.
        let settings = types::Settings { locales: types::Locales::default(), ..self.settings.clone() };
        value.describe(ty, &EvalContext::new(&settings, &Names { deparser: self, definitions: self.definitions() }))
    }
}

struct Names<'a> {
    deparser: Deparser<'a>,
    definitions: CatalogDefinitions<'a>,
}

impl Environment for Names<'_> {
    fn name_of_oid(&self, kind: SqlType, oid: u32) -> Option<String> {
        self.deparser.registered_name(kind, Oid(oid))
    }

    fn definitions(&self) -> &dyn Definitions {
        &self.definitions
    }
}

/// A string literal as it is read with `standard_conforming_strings`, where a backslash needs no escape.
pub(super) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
