//! `cairn job`.

use crate::Failure;

/// List, pause, resume or cancel background jobs
#[derive(clap::Args)]
pub struct Arguments {}

pub fn run(_: Arguments) -> Result<(), Failure> {
    Err(Failure::new("this verb is not supported"))
}
