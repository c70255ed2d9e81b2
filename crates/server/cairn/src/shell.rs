//! `cairn sql`: a SQL shell with the most common commands of psql.
//!
//! Statements end with `;` and may span lines. The history is kept in ~/.cairn_history.

mod commands;
mod completion;
mod copy;
mod describe;
mod editor;
mod input;
mod loss;
mod output;
mod pager;
mod pattern;
mod report;
mod session;
mod statements;
mod syntax_help;
mod variables;
mod watch;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use input::{Input, Line};
use loss::Loss;
use output::{Format, Layout, Output, Row};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use report::Report;
use session::Session;
use statements::{Item, Statements};
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use variables::Variables;

use crate::connect::{Config, Target};
use crate::verb::Failure;

/// Open a SQL shell, or run statements from -c, -f or standard input
///
/// Exits with 1 if any statement of a script failed. In the shell, \? lists the commands.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Run this and exit; may be given several times
    #[arg(short = 'c', long = "command", value_name = "SQL", allow_hyphen_values = true)]
    commands: Vec<String>,
    /// Run the statements of this file and exit; may be given several times
    #[arg(short = 'f', long = "file", value_name = "FILE", conflicts_with = "commands")]
    files: Vec<PathBuf>,
    /// Format of results. With csv and json, command tags such as INSERT 0 1 are left out
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Stop a script at its first error
    #[arg(long)]
    stop_on_error: bool,
    /// Separate the values of a table by a vertical bar, without padding
    #[arg(short = 'A', long)]
    no_align: bool,
    /// Print rows without their header and count
    #[arg(short = 't', long)]
    tuples_only: bool,
    /// Print no command tags
    #[arg(short = 'q', long)]
    quiet: bool,
    /// Set a variable for files and standard input; may be given several times
    #[arg(short = 'v', long = "set", value_name = "NAME=VALUE")]
    variables: Vec<String>,
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let mut shell = Shell::open(arguments.target.config()?)?;
    (shell.layout.format, shell.stops_on_error) = (arguments.format, arguments.stop_on_error);
    (shell.layout.is_unaligned, shell.layout.is_tuples_only) = (arguments.no_align, arguments.tuples_only);
    shell.layout.is_quiet = arguments.quiet;
    for assignment in &arguments.variables {
        let (name, value) = assignment.split_once('=').ok_or_else(|| Failure::new("-v takes NAME=VALUE"))?;
        shell.set_variable(name, Some(value)).map_err(Failure::new)?;
    }
    if !arguments.commands.is_empty() {
        return shell.run_commands(&arguments.commands);
    }
    if arguments.files.is_empty() {
        return shell.run_standard_input();
    }
    for path in &arguments.files {
        shell.read_file(path, Input::file(path)?)?;
    }
    shell.conclude()
}

/// A backslash command that the program around the shell adds.
pub struct Extension {
    pub name: &'static str,
    /// The arguments of each form, and what it does.
    pub help: &'static [(&'static str, &'static str)],
    /// Takes the arguments, and returns the text to print or the reason for a failure.
    pub run: Box<dyn FnMut(&str) -> Result<String, String> + Send>,
}

/// Runs `commands`, or without any the statements of standard input.
pub fn embedded(config: Config, extension: Extension, commands: &[String]) -> Result<(), Failure> {
    let mut shell = Shell { extension: Some(extension), ..Shell::open(config)? };
    if commands.is_empty() { shell.run_standard_input() } else { shell.run_commands(commands) }
}

struct Shell {
    runtime: Runtime,
    session: Session,
    /// Receives Ctrl-C also while no statement is running.
    interrupt: Signal,
    config: Config,
    layout: Layout,
    extension: Option<Extension>,
    variables: Variables,
    /// The key of `\restrict`, with which a dump turns off all other commands.
    restriction: Option<String>,
    /// The statement that `\g`, `\e` and `\watch` use if no other one has been begun.
    previous_statement: Option<String>,
    shows_timing: bool,
    stops_on_error: bool,
    /// The transaction status in the prompt: empty, `*` inside a transaction, `!` inside a failed one.
    mark: &'static str,
    /// A statement or command has failed.
    has_failed: bool,
    /// One failed before `ON_ERROR_STOP` was last set. That affects only the exit code.
    had_failed: bool,
    /// Why the rest of a script must not run.
    abort_reason: Option<&'static str>,
    /// The scripts that are being read, each from within the previous one.
    scripts: Vec<PathBuf>,
    /// `\q` was given.
    is_quitting: bool,
    /// The names for completion must be loaded again.
    has_stale_names: bool,
}

impl Shell {
    fn open(config: Config) -> Result<Shell, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let session = runtime.block_on(session::connect(&config))?;
        let interrupt = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
        Ok(Shell {
            runtime,
            session,
            interrupt,
            config,
            layout: Layout::default(),
            extension: None,
            variables: Variables::default(),
            restriction: None,
            previous_statement: None,
            shows_timing: false,
            stops_on_error: false,
            mark: "",
            has_failed: false,
            had_failed: false,
            abort_reason: None,
            scripts: Vec::new(),
            is_quitting: false,
            has_stale_names: true,
        })
    }

    fn run_standard_input(&mut self) -> Result<(), Failure> {
        let mut input = Input::standard()?;
        if !input.is_terminal() {
            self.read(&mut input)?;
            return self.conclude();
        }
        self.layout.is_paged = true;
        let (endpoint, database) = (self.session.endpoint(), self.config.database());
        println!("Connected to {endpoint}, database {database}. \\? lists commands, \\q ends.");
        println!("psql reaches the same: {}", self.psql());
        self.read(&mut input)?;
        input.save_history()
    }

    fn run_commands(&mut self, commands: &[String]) -> Result<(), Failure> {
        let mut input = Input::standard()?;
        for command in commands {
            self.check_interrupt()?;
            match command.trim().strip_prefix('\\') {
                Some(command) => self.backslash(command, &mut Statements::default(), &mut input),
                None => self.run_statement(command.clone(), &mut input),
            }
            self.check_script()?;
        }
        self.conclude()
    }

    fn conclude(&self) -> Result<(), Failure> {
        if self.has_failed || self.had_failed { Err(Failure::new("a statement failed")) } else { Ok(()) }
    }

    /// Runs the file at `path`. A failure names the line at which the last statement or command has ended.
    fn read_file(&mut self, path: &Path, mut input: Input) -> Result<(), Failure> {
        self.scripts.push(path.to_owned());
        let outcome = self.read(&mut input);
        self.scripts.pop();
        // As in psql, \q ends only the file that it is in.
        self.is_quitting = false;
        match (outcome, input) {
            (Err(Failure(why)), Input::Reader { lines_read, .. }) if lines_read > 0 => {
                Err(Failure::new(format!("{}, line {lines_read}: {why}", path.display())))
            }
            (outcome, _) => outcome,
        }
    }

    /// Runs the statements and commands of `input`.
    fn read(&mut self, input: &mut Input) -> Result<(), Failure> {
        let mut statements = Statements::default();
        while !self.is_quitting {
            self.prepare_for_line(input)?;
            let sign = if statements.is_empty() { '=' } else { '-' };
            let line = match input.line(&format!("{}{sign}{}> ", self.config.database(), self.mark))? {
                Line::Text(line) => input::decode(&line)?,
                Line::Cancelled => {
                    statements = Statements::default();
                    continue;
                }
                Line::End => break,
            };
            if input.is_terminal() {
                self.replace_lost_session();
            }
            // Each file of a pipe may begin with a byte order mark.
            let line = if statements.is_empty() { line.trim_start_matches('\u{feff}') } else { line.as_str() };
            let is_first_line = input.is_terminal() && statements.is_empty();
            statements.push(match line.trim().trim_end_matches(';').to_ascii_lowercase().as_str() {
                "help" if is_first_line => "\\?\n",
                "exit" | "quit" if is_first_line => "\\q\n",
                _ => line,
            });
            while !self.is_quitting
                && let Some(item) = statements.next(&self.variables)
            {
                if input.is_terminal() {
                    // An earlier Ctrl-C was meant for something that has ended.
                    self.take_interrupt();
                } else {
                    self.check_interrupt()?;
                }
                match item {
                    Item::Statement(statement) => self.run_statement(statement, input),
                    Item::Command(command) => self.backslash(&command, &mut statements, input),
                }
                if !input.is_terminal() {
                    self.check_script()?;
                } else if self.abort_reason.is_some()
                    && statements.has_unscanned_text()
                    && std::mem::take(&mut statements).next(&self.variables).is_some()
                {
                    // A pasted script arrives as one line.
                    eprintln!("The remaining statements were not run.");
                }
            }
        }
        if input.is_terminal() {
            return Ok(());
        }
        // The same Ctrl-C may have killed the writer of our input in the middle of a statement.
        self.check_interrupt()?;
        // As in psql, the last statement needs no semicolon, not even before \q.
        if let Some(last) = statements.take() {
            self.run_statement(last, input);
            self.check_script()?;
        }
        Ok(())
    }

    /// Prepares to read a line. After a failure an interactive user decides how to go on, but a script may have to stop.
    fn prepare_for_line(&mut self, input: &mut Input) -> Result<(), Failure> {
        if !input.is_terminal() {
            return self.check_script();
        }
        // Inside a transaction the query would take its snapshot, or fail.
        if self.mark.is_empty() && std::mem::take(&mut self.has_stale_names) {
            input.complete_with(self.names());
        }
        (self.has_failed, self.abort_reason) = (false, None);
        Ok(())
    }

    /// True if Ctrl-C was pressed since the last call.
    fn take_interrupt(&mut self) -> bool {
        self.runtime.block_on(copy::is_interrupted(&mut self.interrupt))
    }

    /// Like [`Shell::check_script`], but also stops at a Ctrl-C that no statement has noticed.
    fn check_interrupt(&mut self) -> Result<(), Failure> {
        if self.take_interrupt() {
            self.abort_reason = Some("interrupted");
        }
        self.check_script()
    }

    fn check_script(&self) -> Result<(), Failure> {
        let reason = self.abort_reason.or((self.stops_on_error && self.has_failed).then_some("a statement failed"));
        reason.map_or(Ok(()), |reason| Err(Failure::new(format!("{reason}; the remaining statements were not run"))))
    }

    fn psql(&self) -> String {
        let (hosts, ports): (Vec<_>, Vec<_>) =
            self.config.endpoints.iter().map(|endpoint| (endpoint.host.as_str(), endpoint.port.to_string())).unzip();
        format!(
            "psql -h {} -p {} -U {} {}",
            hosts.join(","),
            ports.join(","),
            self.config.user(),
            self.config.database()
        )
    }

    /// Runs a statement of the user.
    fn run_statement(&mut self, statement: String, input: &mut Input) {
        input.remember(&statement);
        self.execute(&statement, input);
        self.previous_statement = Some(statement);
    }

    /// Runs statements and prints their results.
    fn execute(&mut self, sql: &str, input: &mut Input) {
        self.execute_with(sql, input, None);
    }

    /// `input` and `copy_to` are for the data of COPY, which goes to standard output by default.
    fn execute_with(&mut self, sql: &str, input: &mut Input, copy_to: Option<&mut dyn Write>) {
        let (started, mut output) = (Instant::now(), Output::printing(self.layout.clone()));
        if self.exchange(sql, input, &mut output, copy_to) && self.shows_timing {
            println!("Time: {:.3} ms", started.elapsed().as_secs_f64() * 1000.0);
        }
        self.has_stale_names |= output.has_changed_names();
        self.report_write_error();
    }

    fn report_write_error(&mut self) {
        if let Some(error) = self.layout.take_write_error() {
            eprintln!("the result could not be written: {error}");
            self.has_failed = true;
        }
    }

    /// The rows of one of the shell's own queries. `None` if it failed, which has been reported.
    fn query(&mut self, sql: &str) -> Option<Vec<Row>> {
        let mut output = Output::collecting();
        self.exchange(sql, &mut Input::empty(), &mut output, None).then(|| output.into_rows())
    }

    /// Runs `work` with an empty search path, so that the shell's own queries call no function or operator of another role.
    /// A rollback restores the user's path. `None` if the path could not be set, which has been reported.
    fn with_empty_path<T>(&mut self, work: impl FnOnce(&mut Shell) -> T) -> Option<T> {
        let (begin, end) = if self.mark.is_empty() {
            ("BEGIN", "ROLLBACK")
        } else {
            ("SAVEPOINT cairn_shell", "ROLLBACK TO cairn_shell; RELEASE cairn_shell")
        };
        self.query(begin)?;
        let result = self.query("SET LOCAL search_path = ''").map(|_| work(self));
        // A lost connection has ended the transaction already.
        if !self.mark.is_empty() {
            self.query(end);
        }
        result
    }

    /// Returns true on success.
    fn exchange(&mut self, sql: &str, input: &mut Input, output: &mut Output, copy_to: Option<&mut dyn Write>) -> bool {
        let succeeded = match self.runtime.block_on(converse(&mut self.session, sql, input, output, copy_to)) {
            Ok(ended) => {
                self.mark = ended.mark;
                if ended.was_interrupted {
                    self.abort_reason = Some("interrupted");
                }
                ended.succeeded
            }
            Err(error) => {
                let loss = Loss::during(sql, !std::mem::take(&mut self.mark).is_empty());
                // The new session has neither the transaction, which this statement may have been about to begin, nor
                // the role and the settings that the remaining statements rely on.
                self.abort_reason = Some("the connection was lost");
                eprintln!("{error}\n{}", loss.explanation());
                self.connect_again();
                false
            }
        };
        self.has_failed |= !succeeded;
        succeeded
    }

    /// Reconnects if the server went away while the shell was idle, unless a transaction was open.
    fn replace_lost_session(&mut self) {
        if self.mark.is_empty() && self.runtime.block_on(self.session.is_over()) {
            self.connect_again();
        }
    }

    fn connect_again(&mut self) {
        match self.runtime.block_on(session::connect(&self.config)) {
            Ok(session) => {
                eprintln!("The connection was lost; connected again, to {}.", session.endpoint());
                self.session = session;
            }
            Err(Failure(why)) => eprintln!("The connection was lost; {why}"),
        }
    }
}

/// The state of the session after a text of statements.
struct Ended {
    succeeded: bool,
    was_interrupted: bool,
    mark: &'static str,
}

/// Sends statements and handles the responses, until the server is ready for more. Ctrl-C cancels them.
async fn converse(
    session: &mut Session,
    sql: &str,
    input: &mut Input,
    output: &mut Output,
    copy_to: Option<&mut dyn Write>,
) -> io::Result<Ended> {
    let (is_shown, mut destination) = (copy_to.is_none(), output.destination());
    let copy_to = copy_to.unwrap_or(&mut destination);
    let mut interrupt = signal(SignalKind::interrupt())?;
    let (mut succeeded, mut was_interrupted, mut unwritten) = (true, false, None);
    session.send(|message| frontend::query(sql, message)).await?;
    loop {
        let message = tokio::select! {
            message = session.next() => message?,
            _ = interrupt.recv() => {
                // The server responds with an error, unless the statement finishes first.
                session.canceller().cancel().await?;
                was_interrupted = true;
                continue;
            }
        };
        match message {
            Message::RowDescription(columns) => output.begin(&columns)?,
            Message::DataRow(row) => output.row(&row)?,
            Message::CommandComplete(body) => output.complete(body.tag()?),
            Message::NoticeResponse(notice) => Report::read(notice.fields())?.print(sql),
            Message::ErrorResponse(error) => {
                succeeded = false;
                output.abandon();
                Report::read(error.fields())?.print(sql);
            }
            Message::CopyInResponse(body) => copy::send(session, input, body.format() == 1, &mut interrupt).await?,
            Message::CopyOutResponse(_) if is_shown => output.data_follows(),
            // After a failed write the remaining data is discarded.
            Message::CopyData(data) if unwritten.is_none() => {
                unwritten = copy_to.write_all(data.data()).err();
                if is_shown && unwritten.as_ref().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
                    crate::exit::exit_for_closed_output();
                }
            }
            Message::CopyDone if unwritten.is_none() => unwritten = copy_to.flush().err(),
            Message::NotificationResponse(body) => println!(
                "Asynchronous notification \"{}\" with payload \"{}\" received from server process with PID {}.",
                body.channel()?,
                body.message()?,
                body.process_id()
            ),
            Message::ReadyForQuery(body) => {
                if let Some(error) = &unwritten {
                    eprintln!("the data could not be written: {error}");
                }
                let mark = match body.status() {
                    b'T' => "*",
                    b'E' => "!",
                    _ => "",
                };
                return Ok(Ended { succeeded: succeeded && unwritten.is_none(), was_interrupted, mark });
            }
            _ => {}
        }
    }
}
