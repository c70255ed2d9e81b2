//! `cairn import` and `cairn export`.

use crate::Failure;

/// Load a CSV, TSV or JSON Lines file into a table
#[derive(clap::Args)]
pub struct ImportArguments {}

/// Write a table or a query to a CSV, TSV or JSON Lines file
#[derive(clap::Args)]
pub struct ExportArguments {}

pub fn import(_: ImportArguments) -> Result<(), Failure> {
    Err(Failure::new("this verb is not supported"))
}

pub fn export(_: ExportArguments) -> Result<(), Failure> {
    Err(Failure::new("this verb is not supported"))
}
