//! The backslash commands.

use std::path::Path;

use clap::ValueEnum;

use super::copy::FileCopy;
use super::describe::LISTINGS;
use super::input::Input;
use super::output::Format;
use super::{Shell, session};
use crate::Failure;

/// A script that includes itself ends here.
const NESTING_MAX: usize = 32;

/// The commands other than listings: name, arguments and help.
pub const COMMANDS: [(&str, &str, &str); 11] = [
    ("c", "DATABASE [USER]", "connect to another database, or as another user; - keeps the database"),
    ("conninfo", "", "show the connection"),
    ("copy", "TABLE FROM|TO FILE", "COPY with a file on this machine"),
    ("format", "table|csv|json", "set the format of results"),
    ("i", "FILE", "run the statements of a file"),
    ("nodes", "", "list the nodes of the cluster"),
    ("ranges", "", "list the ranges of the cluster"),
    ("timing", "[on|off]", "show how long statements take"),
    ("x", "[on|off]", "show each column on a line of its own"),
    ("?", "", "show this help"),
    ("q", "", "quit"),
];

impl Shell {
    /// Runs a command, which is given without its backslash.
    pub(super) fn backslash(&mut self, command: &str, input: &mut Input) {
        let command = command.trim_end_matches(';').trim_end();
        let (name, argument) = command.split_once(char::is_whitespace).unwrap_or((command, ""));
        if let Err(why) = self.dispatch(name, argument.trim_start(), input) {
            eprintln!("{why}");
            self.has_failed = true;
        }
    }

    fn dispatch(&mut self, name: &str, argument: &str, input: &mut Input) -> Result<(), String> {
        if let Some(listing) = LISTINGS.iter().find(|listing| listing.command == name) {
            return self.list(listing, argument);
        }
        match (name, argument) {
            ("c" | "connect", _) => self.switch_connection(argument)?,
            ("conninfo", "") => println!("You are {}.", self.connection()),
            ("copy", _) => self.copy_file(argument, input)?,
            ("format", _) => {
                self.layout.format =
                    Format::from_str(argument, true).map_err(|_| "\\format takes table, csv or json")?;
            }
            ("i" | "include", _) => self.include(argument).map_err(|Failure(why)| why)?,
            ("nodes", "") => self.execute("SELECT * FROM cairn.nodes", input),
            ("ranges", "") => self.execute("SELECT * FROM cairn.ranges", input),
            ("timing", _) => switch(&mut self.shows_timing, "Timing", argument)?,
            ("x", _) => switch(&mut self.layout.is_expanded, "Expanded display", argument)?,
            ("?", "") => self.help(),
            ("q" | "quit", "") => self.is_quitting = true,
            _ => {
                let command = format!("{name} {argument}");
                return Err(format!("This shell does not know \\{}; psql may: {}", command.trim_end(), self.psql()));
            }
        }
        Ok(())
    }

    fn help(&self) {
        let listings =
            LISTINGS.iter().map(|listing| (listing.command, "[PATTERN]", format!("list {}", listing.subject)));
        for (name, arguments, help) in
            listings.chain(COMMANDS.map(|(name, arguments, help)| (name, arguments, help.into())))
        {
            println!("  {:26} {help}", format!("\\{name} {arguments}"));
        }
        println!("psql has more: {}", self.psql());
    }

    fn connection(&self) -> String {
        let (database, user, endpoint) = (self.config.database(), self.config.user(), self.session.endpoint());
        let encryption = if self.session.is_encrypted() { "with" } else { "without" };
        format!("connected to database \"{database}\" as user \"{user}\" at {endpoint}, {encryption} TLS")
    }

    /// On failure the previous connection stays, but a script stops, so that it does not run in the wrong database.
    fn switch_connection(&mut self, argument: &str) -> Result<(), String> {
        let earlier_reason = self.abort_reason.replace("\\c failed");
        let words = split_words(argument);
        if words.len() > 2 {
            return Err("\\c takes a database and a user".to_owned());
        }
        let word = |index: usize| words.get(index).map(String::as_str).filter(|word| *word != "-");
        let config = self.config.switch_to(word(0), word(1));
        self.session = self.runtime.block_on(session::connect(&config)).map_err(|Failure(why)| why)?;
        (self.config, self.mark, self.has_stale_names, self.abort_reason) = (config, "", true, earlier_reason);
        if self.layout.format == Format::Table {
            println!("You are now {}.", self.connection());
        }
        Ok(())
    }

    fn include(&mut self, argument: &str) -> Result<(), Failure> {
        let [path] = &split_words(argument)[..] else { return Err(Failure::new("\\i takes one file")) };
        if self.nesting == NESTING_MAX {
            self.abort_reason = Some("files are included too deeply");
            return self.check_script();
        }
        let mut script = Input::file(Path::new(path))?;
        self.nesting += 1;
        let outcome = self.read(&mut script);
        // As in psql, \q ends only the file that it is in.
        (self.nesting, self.is_quitting) = (self.nesting - 1, false);
        outcome
    }

    fn copy_file(&mut self, arguments: &str, input: &mut Input) -> Result<(), String> {
        let copy = FileCopy::parse(arguments)?;
        let (mut file, mut output) = (copy.input()?, copy.output()?);
        self.execute_with(&copy.statement, file.as_mut().unwrap_or(input), Some(&mut *output));
        Ok(())
    }
}

/// Without an argument it toggles the setting.
fn switch(setting: &mut bool, name: &str, argument: &str) -> Result<(), String> {
    *setting = match argument {
        "" => !*setting,
        "on" => true,
        "off" => false,
        other => return Err(format!("{other:?} is neither on nor off")),
    };
    if argument.is_empty() {
        println!("{name} is {}.", if *setting { "on" } else { "off" });
    }
    Ok(())
}

/// Splits at spaces outside single or double quotes, and removes the quotes.
fn split_words(mut text: &str) -> Vec<String> {
    let mut words = Vec::new();
    while let Some(first) = text.chars().next() {
        let (word, rest) = match first {
            '\'' | '"' => text[1..].split_once(first).unwrap_or((&text[1..], "")),
            _ => text.split_once(char::is_whitespace).unwrap_or((text, "")),
        };
        words.push(word.to_owned());
        text = rest.trim_start();
    }
    words
}
