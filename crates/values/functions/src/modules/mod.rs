//! The operators and functions of the types in [`types::modules`], of enums and of pg_trgm: one file or folder for each family.
//!
//! A module exports a [`Module`] and is listed in [`MODULES`].

mod bits;
mod enums;
mod fuzzy;
mod hstore;
mod jsonpath;
mod lsn;
mod money;
mod network;
mod range;
mod snapshot;
pub(crate) mod text_search;
pub(crate) mod trigram;
mod vector;

use crate::native::Module;

pub(crate) static MODULES: &[Module] = &[
    bits::MODULE,
    enums::MODULE,
    fuzzy::MODULE,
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
