//! Families of types, each in one file or folder with its values, input and output, operators and functions.
//!
//! A module exports a [`Module`] and is listed in [`MODULES`].

mod bits;
pub(crate) mod enums;
pub(crate) mod hstore;
mod jsonpath;
mod lsn;
mod money;
mod network;
mod range;
mod snapshot;
pub(crate) mod text_search;
pub(crate) mod trigram;
mod vector;

use crate::SqlType;
use crate::custom::CustomType;
use crate::native::{AggregateTable, SetTable, Table};

pub(crate) struct Module {
    pub types: &'static [CustomType],
    pub functions: &'static [Table],
    pub set_functions: SetTable,
    pub aggregates: AggregateTable,
}

impl Module {
    const EMPTY: Module = Module { types: &[], functions: &[], set_functions: &[], aggregates: &[] };
}

pub(crate) static MODULES: &[Module] = &[
    bits::MODULE,
    enums::MODULE,
    hstore::MODULE,
    jsonpath::MODULE,
    lsn::MODULE,
    money::MODULE,
    network::MODULE,
    range::MODULE,
    snapshot::MODULE,
    text_search::MODULE,
    trigram::MODULE,
    vector::MODULE,
];

pub(crate) fn custom_type(ty: SqlType) -> Option<&'static CustomType> {
    MODULES.iter().flat_map(|module| module.types).find(|custom| (custom.is)(ty.base()))
}
