//! The stand-in for a verb whose Cargo feature is off.

use std::ffi::OsString;

use crate::verb::Failure;

/// Not included in this build
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct Arguments {
    #[arg(hide = true, allow_hyphen_values = true)]
    _arguments: Vec<OsString>,
}

pub fn failure(feature: &str) -> Failure {
    Failure::new(format!("this build lacks the feature \"{feature}\"; `make build` includes it"))
}
