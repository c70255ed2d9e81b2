//! `cairn generate`: shell completions, man pages and the reference page, all derived from the command line's definition.

mod reference;

use std::path::PathBuf;

use clap::Command;

use crate::verb::Failure;

/// Generate shell completions, man pages or the command reference
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    product: Product,
}

#[derive(clap::Subcommand)]
enum Product {
    /// Print a completion script, as in `source <(cairn generate completions bash)`
    Completions {
        /// The shell that reads it
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command into a directory
    Man {
        /// It is created if it does not exist
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Print all commands and flags as Markdown
    Reference,
}

pub fn run(arguments: Arguments, mut command: Command) -> Result<(), Failure> {
    match arguments.product {
        Product::Completions { shell } => {
            // The generator would panic if standard output were closed.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command, "cairn", &mut script);
            print!("{}", String::from_utf8(script)?);
        }
        Product::Man { directory } => std::fs::create_dir_all(&directory)
            .and_then(|()| clap_mangen::generate_to(command, &directory))
            .map_err(|error| Failure::new(format!("cannot write to {}: {error}", directory.display())))?,
        Product::Reference => print!("{}", reference::render(command)),
    }
    Ok(())
}
