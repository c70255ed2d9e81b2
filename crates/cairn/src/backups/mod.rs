//! `cairn backup` and `cairn restore`.

use crate::Failure;

/// Create, list or verify backups
#[derive(clap::Args)]
pub struct Arguments {}

/// Restore a cluster, a database or a table from a backup
#[derive(clap::Args)]
pub struct RestoreArguments {}

pub fn run(_: Arguments) -> Result<(), Failure> {
    Err(Failure::new("this verb is not supported"))
}

pub fn restore(_: RestoreArguments) -> Result<(), Failure> {
    Err(Failure::new("this verb is not supported"))
}
