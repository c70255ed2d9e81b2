//! The backslash commands.

use std::io::Write;
use std::path::Path;

use clap::ValueEnum;

use super::completion::{NAMES, Names};
use super::copy::FileCopy;
use super::describe::LISTINGS;
use super::input::Input;
use super::output::Format;
use super::statements::Statements;
use super::watch::Schedule;
use super::{Shell, editor, session};
use crate::verb::Failure;

/// A script that includes itself ends here.
const NESTING_MAX: usize = 32;

const RANGES: &str = "SELECT range_id, start_name, end_name, leader, voters, size_bytes FROM cairn.ranges";

/// The commands other than listings: name, arguments and help.
const COMMANDS: [(&str, &str, &str); 18] = [
    ("c", "DATABASE [USER]", "connect to another database, or as another user; - keeps the database"),
    ("conninfo", "", "show the connection"),
    ("copy", "TABLE FROM|TO FILE", "COPY with a file on this machine"),
    ("e", "[FILE]", "edit the current or the previous statement, or a file, and run it"),
    ("echo", "[TEXT]", "print a line"),
    ("format", "table|csv|json", "set the format of results"),
    ("g", "", "run the current or the previous statement"),
    ("gx", "", "the same, with each column on a line of its own"),
    ("i", "FILE", "run the statements of a file"),
    ("nodes", "", "list the nodes of the cluster"),
    ("pager", "[on|off]", "show large tables in the program that PAGER names"),
    ("r", "", "discard the current statement"),
    ("ranges", "", "list the ranges of the cluster"),
    ("timing", "[on|off]", "show how long statements take"),
    ("watch", "[SECONDS] [c=COUNT]", "repeat the current or the previous statement until Ctrl-C"),
    ("x", "[on|off]", "show each column on a line of its own"),
    ("?", "", "show this help"),
    ("q", "", "quit"),
];

impl Shell {
    /// Loads the names that the editor completes.
    pub(super) fn names(&mut self) -> Names {
        let commands = LISTINGS.iter().map(|listing| listing.command).chain(COMMANDS.map(|(name, ..)| name)).collect();
        let extension = self.extension.as_ref().map(|extension| {
            (extension.name, extension.help.iter().filter_map(|(form, _)| form.split(' ').next()).collect())
        });
        let rows = self.with_empty_path(|shell| shell.query(NAMES)).flatten();
        Names::new(rows.unwrap_or_default(), commands, extension)
    }

    /// Runs a command, which is given without its backslash. `buffer` holds the statement that has been begun.
    pub(super) fn backslash(&mut self, command: &str, buffer: &mut Statements, input: &mut Input) {
        input.remember(&format!("\\{command}"));
        let command = command.trim_end().trim_end_matches(';').trim_end();
        let (name, argument) = command.split_once(char::is_whitespace).unwrap_or((command, ""));
        if let Err(why) = self.dispatch(name, argument.trim_start(), buffer, input) {
            eprintln!("{why}");
            self.has_failed = true;
        }
    }

    fn dispatch(
        &mut self,
        name: &str,
        argument: &str,
        buffer: &mut Statements,
        input: &mut Input,
    ) -> Result<(), String> {
        if let Some(listing) = LISTINGS.iter().find(|listing| listing.command == name.trim_end_matches('+')) {
            return self.list(listing, argument, name.ends_with('+'));
        }
        if let Some(extension) = self.extension.as_mut().filter(|extension| extension.name == name) {
            let outcome = (extension.run)(argument).map(|text| text.lines().for_each(|line| println!("{line}")));
            // The command may have stopped this session's server.
            self.replace_lost_session();
            return outcome;
        }
        match (name, argument) {
            ("c" | "connect", _) => self.switch_connection(argument)?,
            ("conninfo", "") => println!("You are {}.", self.connection()),
            ("copy", _) => self.copy_file(argument, input)?,
            ("e" | "edit", _) => self.edit(argument, buffer).map_err(|Failure(why)| why)?,
            ("echo", _) => println!("{}", split_words(argument).join(" ")),
            ("g" | "gx", "") => {
                let (statement, was_expanded) = (self.current_statement(buffer, input)?, self.layout.is_expanded);
                self.layout.is_expanded |= name == "gx";
                self.execute(&statement, input);
                self.layout.is_expanded = was_expanded;
            }
            ("format", _) => {
                self.layout.format =
                    Format::from_str(argument, true).map_err(|_| "\\format takes table, csv or json")?;
            }
            ("i" | "include", _) => self.include(argument).map_err(|Failure(why)| why)?,
            ("nodes", "") => self.execute("SELECT * FROM cairn.nodes", input),
            ("pager", _) => switch(&mut self.layout.is_paged, "The pager", argument)?,
            ("r" | "reset", "") => drop(buffer.take()),
            ("ranges", "") => self.execute(RANGES, input),
            ("timing", _) => switch(&mut self.shows_timing, "Timing", argument)?,
            ("watch", _) => {
                let statement = self.current_statement(buffer, input)?;
                self.watch(&statement, Schedule::parse(argument)?).map_err(|error| error.to_string())?;
            }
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
        let line =
            |name: &str, arguments: &str, help: &str| format!("  {:28} {help}\n", format!("\\{name} {arguments}"));
        let mut text = String::new();
        for listing in &LISTINGS {
            text += &line(listing.command, "[PATTERN]", &format!("list {}", listing.subject));
        }
        text.extend(COMMANDS.map(|(name, arguments, help)| line(name, arguments, help)));
        if let Some(extension) = &self.extension {
            text.extend(extension.help.iter().map(|(arguments, help)| line(extension.name, arguments, help)));
        }
        self.layout.show(&format!("{text}A + after a listing adds detail. psql has more: {}\n", self.psql()));
    }

    /// Takes the statement that has been begun, or else the previous one.
    fn current_statement(&mut self, buffer: &mut Statements, input: &mut Input) -> Result<String, String> {
        if let Some(statement) = buffer.take() {
            input.remember(&statement);
            self.previous_statement = Some(statement);
        }
        self.previous_statement.clone().ok_or_else(|| "There is no statement to run.".to_owned())
    }

    /// The edited text is read as if it had been typed.
    fn edit(&mut self, argument: &str, buffer: &mut Statements) -> Result<(), Failure> {
        let text = match &split_words(argument)[..] {
            [] => editor::edit_text(&self.current_statement(buffer, &mut Input::empty()).unwrap_or_default())?,
            [path] => editor::edit_file(Path::new(path))?,
            _ => return Err(Failure::new("\\e takes one file")),
        };
        *buffer = Statements::default();
        buffer.push(&format!("{}\n", text.trim_start_matches('\u{feff}').trim_end()));
        Ok(())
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
        let copy_to = output.as_mut().map(|output| output as &mut dyn Write);
        self.execute_with(&copy.statement, file.as_mut().unwrap_or(input), copy_to);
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
