//! The backslash commands.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Command;

use clap::ValueEnum;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use postgres_protocol::password::scram_sha_256;

use super::completion::{NAMES, Names};
use super::copy::FileCopy;
use super::describe::LISTINGS;
use super::input::{Input, path_of};
use super::output::Format;
use super::statements::Statements;
use super::variables::has_further_command;
use super::watch::Schedule;
use super::{Shell, editor, session, syntax_help};
use crate::verb::Failure;

/// A script that includes itself ends here.
const NESTING_MAX: usize = 32;

const NODES: &str = "SELECT node_id, sql_address, state, replicas, leaders FROM cairn.nodes ORDER BY node_id";
const RANGES: &str = "SELECT range_id, start_name, end_name, leader, voters, size_bytes FROM cairn.ranges";

/// The commands other than listings: name, arguments and help.
const COMMANDS: [(&str, &str, &str); 30] = [
    ("a", "", "switch between aligned and unaligned tables"),
    ("c", "DATABASE [USER]", "connect to another database, or as another user; - keeps the database"),
    ("conninfo", "", "show the connection"),
    ("copy", "TABLE FROM|TO FILE", "COPY with a file on this machine"),
    ("e", "[FILE]", "edit the current or the previous statement, or a file, and run it"),
    ("echo", "[TEXT]", "print a line"),
    ("format", "table|csv|json", "set the format of results"),
    ("g", "", "run the current or the previous statement"),
    ("gx", "", "the same, with each column on a line of its own"),
    ("gexec", "", "the same, and run each value of the result as a statement"),
    ("getenv", "NAME VARIABLE", "set a variable from the environment"),
    ("h", "[WORDS]", "show the syntax of Cairn's own statements"),
    ("i", "FILE", "run the statements of a file"),
    ("ir", "FILE", "the same, relative to the current script"),
    ("nodes", "", "list the nodes of the cluster"),
    ("o", "[FILE]", "send results to a file, or to standard output again"),
    ("pager", "[on|off]", "show large tables in the program that PAGER names"),
    ("password", "[ROLE]", "change a password without showing it"),
    ("r", "", "discard the current statement"),
    ("ranges", "", "list the ranges of the cluster"),
    ("set", "[NAME [VALUE]]", "set a variable, or list all"),
    ("sf", "FUNCTION", "show the definition of a function"),
    ("t", "[on|off]", "show rows without their header and count"),
    ("timing", "[on|off]", "show how long statements take"),
    ("unset", "NAME", "remove a variable"),
    ("watch", "[SECONDS] [c=COUNT]", "repeat the current or the previous statement until Ctrl-C"),
    ("x", "[on|off]", "show each column on a line of its own"),
    ("!", "[COMMAND]", "run a command of the operating system"),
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
        let is_verbatim = command.starts_with("! ") || command.starts_with("set ");
        let command = if is_verbatim { command } else { command.trim_end().trim_end_matches(';') };
        let command = command.trim_end();
        let (name, argument) = command.split_once(char::is_whitespace).unwrap_or((command, ""));
        if let Err(why) = self.dispatch(name, argument.trim_start(), buffer, input) {
            eprintln!("{why}");
            self.has_failed = true;
            // Going on would use an old value, commit despite AUTOCOMMIT, or run the statement of a `\gdesc`.
            if matches!(name, "set" | "unset") || !(input.is_terminal() || buffer.is_empty()) {
                self.stop_script();
            }
        }
        self.report_write_error();
    }

    /// For a command that psql would have run: without its effect, the remaining statements mean something else.
    fn stop_script(&mut self) {
        self.abort_reason = self.abort_reason.or(Some("a command failed on which the script depends"));
    }

    fn dispatch(
        &mut self,
        name: &str,
        argument: &str,
        buffer: &mut Statements,
        input: &mut Input,
    ) -> Result<(), String> {
        if let Some(key) = &self.restriction {
            if name != "unrestrict" || argument != key.as_str() {
                return Err("backslash commands are restricted; only \\unrestrict with its key is allowed".to_owned());
            }
            self.restriction = None;
            return Ok(());
        }
        if name.contains('\\') || !matches!(name, "!" | "copy" | "set") && has_further_command(argument) {
            self.stop_script();
            return Err("several commands on one line need psql".to_owned());
        }
        if let Some(listing) = LISTINGS.iter().find(|listing| listing.command == name.trim_end_matches('+')) {
            return self.list(listing, argument, name.ends_with('+'));
        }
        if let Some(extension) = self.extension.as_mut().filter(|extension| extension.name == name) {
            let outcome = (extension.run)(argument).map(|text| text.lines().for_each(|line| println!("{line}")));
            // The command may have stopped this session's server.
            self.replace_lost_session();
            return outcome;
        }
        let is_quiet = self.layout.is_quiet;
        match (name, argument) {
            ("a", "") => self.layout.is_unaligned = !self.layout.is_unaligned,
            ("c" | "connect", _) => self.switch_connection(argument)?,
            ("conninfo", "") => println!("You are {}.", self.connection()),
            ("copy", _) => self.copy_file(argument, input)?,
            ("e" | "edit", _) => self.edit(argument, buffer).map_err(|Failure(why)| why)?,
            ("echo", _) => println!("{}", self.variables.words(argument).join(" ")),
            ("g" | "gx", "") => {
                let (statement, was_expanded) = (self.current_statement(buffer, input)?, self.layout.is_expanded);
                self.layout.is_expanded |= name == "gx";
                self.execute(&statement, input);
                self.layout.is_expanded = was_expanded;
            }
            ("getenv", _) => self.set_from_environment(argument).inspect_err(|_| self.stop_script())?,
            ("gexec", "") => {
                let statement = self.current_statement(buffer, input)?;
                for generated in self.query(&statement).unwrap_or_default().into_iter().flatten().flatten() {
                    if self.check_script().is_ok() {
                        self.execute(&generated, input);
                    }
                }
            }
            // pg_dump asks for SQL_ASCII before a `\connect`. Neither encoding converts the server's text.
            ("encoding", "SQL_ASCII" | "UTF8") => {}
            ("format", _) => {
                self.layout.format =
                    Format::from_str(argument, true).map_err(|_| "\\format takes table, csv or json")?;
            }
            ("h" | "help", _) => self.layout.show(&syntax_help::about(argument)),
            ("i" | "include", _) => self.include(argument, Path::new("")).map_err(|Failure(why)| why)?,
            ("ir" | "include_relative", _) => {
                let folder = self.scripts.last().and_then(|it| it.parent()).map(Path::to_path_buf).unwrap_or_default();
                self.include(argument, &folder).map_err(|Failure(why)| why)?;
            }
            ("nodes", "") if input.is_terminal() => self.execute(NODES, input),
            ("nodes" | "nodes+", "") => self.execute("SELECT * FROM cairn.nodes ORDER BY node_id", input),
            ("o" | "out", _) => self.redirect(argument)?,
            ("password", _) => self.change_password(argument).map_err(|Failure(why)| why)?,
            ("pager", _) => switch(&mut self.layout.is_paged, "The pager", argument, is_quiet)?,
            ("r" | "reset", "") => {
                if buffer.follows_empty_statement() {
                    self.previous_statement = Some(String::new());
                }
                drop(buffer.take());
            }
            ("ranges", "") => self.execute(RANGES, input),
            ("restrict", key) if !key.is_empty() => self.restriction = Some(key.to_owned()),
            ("set", _) => match &self.variables.value_parts(argument)?[..] {
                [] => self.variables.print(),
                [name, parts @ ..] => self.set_variable(name, Some(parts.concat().as_str()))?,
            },
            ("sf", _) => self.show_function(argument),
            ("t", _) => switch(&mut self.layout.is_tuples_only, "Tuples only", argument, is_quiet)?,
            ("unset", _) => self.set_variable(argument, None)?,
            ("timing", _) => switch(&mut self.shows_timing, "Timing", argument, is_quiet)?,
            ("watch", _) => {
                let statement = self.current_statement(buffer, input)?;
                if statement.is_empty() {
                    return Err("\\watch cannot be used with an empty statement".to_owned());
                }
                self.watch(&statement, Schedule::parse(argument)?);
            }
            ("x", _) => switch(&mut self.layout.is_expanded, "Expanded display", argument, is_quiet)?,
            ("!", _) => run_system_command(argument)?,
            ("?", "") => self.help(),
            ("q" | "quit", _) => self.is_quitting = true,
            _ => {
                if !affects_only_output(name) {
                    self.stop_script();
                }
                let command = format!("{name} {argument}");
                return Err(format!("This shell does not know \\{}; psql may: {}", command.trim_end(), self.psql()));
            }
        }
        Ok(())
    }

    pub(super) fn set_variable(&mut self, name: &str, value: Option<&str>) -> Result<(), String> {
        match name {
            "ON_ERROR_STOP" => {
                self.stops_on_error = is_on(name, value)?;
                self.had_failed |= std::mem::take(&mut self.has_failed);
            }
            "QUIET" => self.layout.is_quiet = is_on(name, value)?,
            _ => {}
        }
        self.variables.set(name, value)
    }

    /// As in psql, the variable keeps its value if the environment has none.
    fn set_from_environment(&mut self, argument: &str) -> Result<(), String> {
        match &self.variables.words(argument)[..] {
            [name, variable] => std::env::var(variable).map_or(Ok(()), |it| self.set_variable(name, Some(&it))),
            _ => Err("\\getenv takes two names".to_owned()),
        }
    }

    fn redirect(&mut self, argument: &str) -> Result<(), String> {
        let file = match &self.variables.words(argument)[..] {
            [] => None,
            [path] if !path.starts_with('|') => {
                Some(File::create(path_of(path)).map_err(|error| format!("cannot write {path}: {error}"))?)
            }
            _ => {
                self.stop_script();
                return Err("\\o takes one file".to_owned());
            }
        };
        self.layout.redirect(file);
        Ok(())
    }

    fn show_function(&mut self, name: &str) {
        let (kind, name) = (if name.contains('(') { "regprocedure" } else { "regproc" }, escape_literal(name));
        let rows =
            self.query(&format!("SELECT pg_catalog.pg_get_functiondef({name}::pg_catalog.{kind}::pg_catalog.oid)"));
        for definition in rows.unwrap_or_default().into_iter().flatten().flatten() {
            self.layout.show(&format!("{}\n", definition.trim_end()));
        }
    }

    /// The server receives only the SCRAM verifier.
    fn change_password(&mut self, argument: &str) -> Result<(), Failure> {
        let role = match &self.variables.names(argument)[..] {
            [] => "CURRENT_USER".to_owned(),
            [name] if argument.trim_start_matches(':').starts_with('"') => escape_identifier(name),
            [name] => escape_identifier(&name.to_ascii_lowercase()),
            _ => return Err(Failure::new("\\password takes one role")),
        };
        let password = rpassword::prompt_password("Enter new password: ")?;
        if password.is_empty() || password != rpassword::prompt_password("Enter it again: ")? {
            return Err(Failure::new("The passwords are empty or differ. Nothing has changed."));
        }
        let verifier = escape_literal(&scram_sha_256(password.as_bytes()));
        self.execute(&format!("ALTER ROLE {role} PASSWORD {verifier}"), &mut Input::empty());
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
        if let Some(statement) = buffer.take_even_empty() {
            input.remember(&statement);
            self.previous_statement = Some(statement);
        }
        self.previous_statement.clone().ok_or_else(|| "There is no statement to run.".to_owned())
    }

    /// The edited text is read as if it had been typed.
    fn edit(&mut self, argument: &str, buffer: &mut Statements) -> Result<(), Failure> {
        let text = match &self.variables.words(argument)[..] {
            [] => editor::edit_text(&self.current_statement(buffer, &mut Input::empty()).unwrap_or_default())?,
            [path] => editor::edit_file(&path_of(path))?,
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
        let mut words = self.variables.names(argument);
        let reuses_previous = words.first().is_some_and(|word| word == "-reuse-previous=on");
        if reuses_previous {
            words.remove(0);
        }
        if words.len() > 2 {
            return Err("\\c takes a database and a user".to_owned());
        }
        let word = |index: usize| words.get(index).map(String::as_str).filter(|word| *word != "-");
        let database = match word(0) {
            Some(written) if reuses_previous => Some(database_in(written)?),
            written => written.map(str::to_owned),
        };
        let config = self.config.switch_to(database.as_deref(), word(1));
        self.session = self.runtime.block_on(session::connect(&config)).map_err(|Failure(why)| why)?;
        (self.config, self.mark, self.has_stale_names, self.abort_reason) = (config, "", true, earlier_reason);
        if self.layout.format == Format::Table && !self.layout.is_quiet {
            println!("You are now {}.", self.connection());
        }
        Ok(())
    }

    /// A relative path begins at `folder`.
    fn include(&mut self, argument: &str, folder: &Path) -> Result<(), Failure> {
        let [path] = &self.variables.words(argument)[..] else {
            self.stop_script();
            return Err(Failure::new("\\i takes one file"));
        };
        if self.scripts.len() > NESTING_MAX {
            self.abort_reason = Some("files are included too deeply");
            return self.check_script();
        }
        let path = folder.join(path_of(path));
        let outcome = self.read_file(&path, Input::file(&path)?);
        // The server has seen no error, so a COMMIT of the outer script would keep the first part of the file.
        if outcome.is_err() && self.check_script().is_ok() {
            self.abort_reason = Some("an included file could not be read to its end");
        }
        outcome
    }

    fn copy_file(&mut self, arguments: &str, input: &mut Input) -> Result<(), String> {
        let copy = FileCopy::parse(arguments).inspect_err(|_| self.stop_script())?;
        let (mut file, mut output) = (copy.input()?, copy.output()?);
        let copy_to = output.as_mut().map(|output| output as &mut dyn Write);
        self.execute_with(&copy.statement, file.as_mut().unwrap_or(input), copy_to);
        Ok(())
    }
}

/// The database that a name or a connection string denotes. pg_dump writes the latter for a name with special characters.
fn database_in(word: &str) -> Result<String, String> {
    match conninfo::parse(word).as_deref() {
        None => Ok(word.to_owned()),
        Some([(parameter, database)]) if parameter == "dbname" => Ok(database.clone()),
        Some(_) => Err("\\c takes only dbname from a connection string".to_owned()),
    }
}

/// True for the commands of psql that show something or change how results look, so that a script can go on without them.
fn affects_only_output(name: &str) -> bool {
    const SHOWING: [&str; 12] =
        ["conninfo", "copyright", "errverbose", "list", "lo_list", "p", "print", "qecho", "sf", "sv", "warn", "z"];
    const FORMATTING: [&str; 8] = ["a", "C", "encoding", "f", "H", "html", "pset", "T"];
    let name = name.trim_end_matches('+');
    name.starts_with('d') || SHOWING.contains(&name) || FORMATTING.contains(&name)
}

/// Without an argument it toggles the setting.
fn switch(setting: &mut bool, name: &str, argument: &str, is_quiet: bool) -> Result<(), String> {
    *setting = match argument {
        "" => !*setting,
        "on" => true,
        "off" => false,
        other => return Err(format!("{other:?} is neither on nor off")),
    };
    if argument.is_empty() && !is_quiet {
        println!("{name} is {}.", if *setting { "on" } else { "off" });
    }
    Ok(())
}

/// As in psql, a variable without a value is on.
fn is_on(name: &str, value: Option<&str>) -> Result<bool, String> {
    match value.unwrap_or("off").to_ascii_lowercase().as_str() {
        "" | "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" => Ok(false),
        _ => Err(format!("{name} takes on or off")),
    }
}

/// As in psql, the exit code of the command does not fail a script.
fn run_system_command(command: &str) -> Result<(), String> {
    let command = if command.is_empty() { "exec \"${SHELL:-sh}\"" } else { command };
    Command::new("sh").args(["-c", command]).status().map(drop).map_err(|error| format!("cannot run sh: {error}"))
}
