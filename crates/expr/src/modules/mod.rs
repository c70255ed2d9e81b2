//! Families of types, each in one file or folder with its values, input and output, operators and functions.
//!
//! A module exports a [`Module`] and is listed in [`MODULES`]. Nothing else in the crate names it.

pub(crate) mod enums;

use crate::SqlType;
use crate::custom::CustomType;
use crate::native::{SetTable, Table};

pub(crate) struct Module {
    pub types: &'static [CustomType],
    pub functions: &'static [Table],
    pub set_functions: SetTable,
}

impl Module {
    const EMPTY: Module = Module { types: &[], functions: &[], set_functions: &[] };
}

pub(crate) static MODULES: &[Module] = &[enums::MODULE];

pub(crate) fn custom_type(ty: SqlType) -> Option<&'static CustomType> {
    MODULES.iter().flat_map(|module| module.types).find(|custom| (custom.is)(ty.base()))
}
