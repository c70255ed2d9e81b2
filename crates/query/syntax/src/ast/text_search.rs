//! Text search configurations and dictionaries.

use super::*;

#[derive(Clone, Debug)]
pub enum TextSearchChange {
    /// Of a dictionary. An option without a value is removed.
    Options(Vec<Definition>),
    /// `ADD MAPPING`, or with `overrides` `ALTER MAPPING`.
    Map {
        tokens: Vec<Name>,
        dictionaries: Vec<ObjectName>,
        overrides: bool,
    },
    /// `ALTER MAPPING … REPLACE`. Without token types it applies to all.
    Replace {
        tokens: Vec<Name>,
        old: ObjectName,
        new: ObjectName,
    },
    DropMapping {
        tokens: Vec<Name>,
        if_exists: bool,
    },
}
