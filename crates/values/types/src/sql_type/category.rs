//! The categories of types.

/// `pg_type.typcategory`: decides which implicit conversions are preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypeCategory {
    Array,
    Boolean,
    Composite,
    DateTime,
    Enum,
    Geometric,
    Network,
    Numeric,
    Pseudo,
    Range,
    String,
    Timespan,
    User,
    BitString,
    Unknown,
}

impl TypeCategory {
    /// `pg_type.typcategory`.
    pub fn letter(self) -> char {
        CATEGORIES.iter().find(|(category, _)| *category == self).map_or('U', |(_, letter)| *letter)
    }

    pub(crate) fn from_letter(letter: char) -> TypeCategory {
        CATEGORIES.iter().find(|(_, l)| *l == letter).map_or(TypeCategory::User, |(category, _)| *category)
    }
}

const CATEGORIES: [(TypeCategory, char); 15] = [
    (TypeCategory::Array, 'A'),
    (TypeCategory::Boolean, 'B'),
    (TypeCategory::Composite, 'C'),
    (TypeCategory::DateTime, 'D'),
    (TypeCategory::Enum, 'E'),
    (TypeCategory::Geometric, 'G'),
    (TypeCategory::Network, 'I'),
    (TypeCategory::Numeric, 'N'),
    (TypeCategory::Pseudo, 'P'),
    (TypeCategory::Range, 'R'),
    (TypeCategory::String, 'S'),
    (TypeCategory::Timespan, 'T'),
    (TypeCategory::User, 'U'),
    (TypeCategory::BitString, 'V'),
    (TypeCategory::Unknown, 'X'),
];
