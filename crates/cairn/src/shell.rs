//! `cairn sql`: a small SQL shell for those who have no psql at hand.
//!
//! Statements end with `;` and may take several lines; the history is kept in ~/.cairn_history. A few of psql's
//! backslash commands are answered; for the rest the shell says how to reach the same server with psql.

mod answer;
mod copy;
mod input;
mod loss;
mod report;
mod session;
mod statements;

use std::io::{self, Write};
use std::time::Instant;

use answer::Answer;
use copy::FileCopy;
use input::{Input, Line};
use loss::Loss;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use report::Report;
use session::Session;
use statements::Statements;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

use crate::Failure;
use crate::connect::{Config, Target};

/// Open a SQL shell (line editing, history); reads statements from standard input if it is not a terminal
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Run this and exit; may be given several times
    #[arg(short = 'c', long = "command", value_name = "SQL")]
    commands: Vec<String>,
}

const COMMANDS: &[(&str, &str, &str)] = &[
    (
        "\\l",
        "databases",
        "SELECT datname AS \"Name\", pg_catalog.pg_get_userbyid(datdba) AS \"Owner\" FROM pg_catalog.pg_database ORDER BY 1",
    ),
    (
        "\\dt",
        "tables",
        "SELECT n.nspname AS \"Schema\", c.relname AS \"Name\" FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.relkind IN ('r', 'p') AND n.nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY 1, 2",
    ),
    (
        "\\di",
        "indexes",
        "SELECT n.nspname AS \"Schema\", c.relname AS \"Name\" FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.relkind = 'i' AND n.nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY 1, 2",
    ),
    ("\\du", "roles", "SELECT rolname AS \"Role\", rolsuper AS \"Superuser\" FROM pg_catalog.pg_roles ORDER BY 1"),
    ("\\nodes", "nodes of the cluster", "SELECT * FROM cairn.nodes"),
    ("\\ranges", "ranges of the cluster", "SELECT * FROM cairn.ranges"),
];

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let config = arguments.target.config()?;
    if !arguments.commands.is_empty() {
        return run_commands(config, &arguments.commands);
    }
    interactive(config)
}

/// The shell on standard input, until \q or its end.
pub fn interactive(config: Config) -> Result<(), Failure> {
    let mut shell = Shell::open(config)?;
    let mut input = Input::standard()?;
    if !input.is_terminal() {
        return conclude(shell.read(&mut input)?);
    }
    println!("Connected to {}, database {}. \\? lists commands, \\q ends.", shell.session.endpoint(), shell.database());
    println!("psql reaches the same: {}", shell.psql());
    shell.read(&mut input)?;
    input.save_history()
}

/// Runs each and prints its answer; all of them, also after a failure.
pub fn run_commands(config: Config, commands: &[String]) -> Result<(), Failure> {
    let mut shell = Shell::open(config)?;
    let mut input = Input::standard()?;
    let mut is_well = true;
    for command in commands {
        is_well &= match command.trim().strip_prefix('\\') {
            Some(command) => shell.backslash(command, &mut input) != Some(false),
            None => shell.execute(command, &mut input),
        };
        shell.check_script()?;
    }
    conclude(is_well)
}

fn conclude(is_well: bool) -> Result<(), Failure> {
    if is_well { Ok(()) } else { Err(Failure::new("a statement failed")) }
}

struct Shell {
    runtime: Runtime,
    session: Session,
    config: Config,
    timing: bool,
    /// What a prompt says of the transaction: nothing, `*` inside one, `!` inside a failed one.
    mark: &'static str,
    /// A transaction was rolled back because its connection broke.
    has_lost_transaction: bool,
}

impl Shell {
    fn open(config: Config) -> Result<Shell, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let session = runtime.block_on(session::connect(&config))?;
        Ok(Shell { runtime, session, config, timing: false, mark: "", has_lost_transaction: false })
    }

    fn database(&self) -> &str {
        self.config.database()
    }

    /// Runs what `input` has, statement by statement; false if one failed.
    fn read(&mut self, input: &mut Input) -> Result<bool, Failure> {
        let mut statements = Statements::default();
        let mut is_well = true;
        loop {
            if !input.is_terminal() {
                self.check_script()?;
            }
            let sign = if statements.is_empty() { '=' } else { '-' };
            let line = match input.line(&format!("{}{sign}{}> ", self.database(), self.mark))? {
                Line::Text(line) => String::from_utf8(line)?,
                Line::Cancelled => {
                    statements = Statements::default();
                    continue;
                }
                Line::End => break,
            };
            if let Some(command) = line.trim().strip_prefix('\\').filter(|_| statements.is_empty()) {
                input.remember(&line);
                match self.backslash(command, input) {
                    Some(went_well) => is_well &= went_well,
                    None => return Ok(is_well),
                }
                continue;
            }
            if input.is_terminal() && statements.is_empty() {
                self.replace_lost_session();
            }
            statements.push(&line);
            while let Some(statement) = statements.next() {
                input.remember(&statement);
                is_well &= self.execute(&statement, input);
                if !input.is_terminal() {
                    self.check_script()?;
                }
            }
        }
        if let Some(last) = statements.last().filter(|_| !input.is_terminal()) {
            is_well &= self.execute(&last, input);
        }
        Ok(is_well)
    }

    /// The rest of a lost transaction must not run on the new connection, where each statement would commit.
    fn check_script(&self) -> Result<(), Failure> {
        match self.has_lost_transaction {
            true => {
                Err(Failure::new("the connection was lost inside a transaction; the remaining statements were not run"))
            }
            false => Ok(()),
        }
    }

    fn psql(&self) -> String {
        let (hosts, ports): (Vec<_>, Vec<_>) =
            self.config.endpoints.iter().map(|endpoint| (endpoint.host.as_str(), endpoint.port.to_string())).unzip();
        let user = self.config.user();
        format!("psql -h {} -p {} -U {user} {}", hosts.join(","), ports.join(","), self.database())
    }

    /// A command without its backslash: did it go well? `None` ends the shell.
    fn backslash(&mut self, command: &str, input: &mut Input) -> Option<bool> {
        let command = command.trim_end_matches(';').trim_end();
        match command.split_once(char::is_whitespace).unwrap_or((command, "")) {
            ("q", "") => return None,
            ("?", "") => self.help(),
            ("timing", "") => {
                self.timing = !self.timing;
                println!("Timing is {}.", if self.timing { "on" } else { "off" });
            }
            ("copy", arguments) => return Some(self.copy_file(arguments, input)),
            _ => match COMMANDS.iter().find(|(known, ..)| known[1..] == *command) {
                Some((_, _, sql)) => return Some(self.execute(sql, input)),
                None => {
                    eprintln!("This shell does not know \\{command}; psql does: {}", self.psql());
                    return Some(false);
                }
            },
        }
        Some(true)
    }

    fn help(&self) {
        for (command, what, _) in COMMANDS {
            println!("  {command:8} {what}");
        }
        println!("  \\copy    TABLE FROM 'file', TABLE TO 'file': COPY with a file on this side");
        println!("  \\timing  how long statements take, on or off");
        println!("  \\q       end\nMore (\\d TABLE, \\e …) in psql: {}", self.psql());
    }

    fn copy_file(&mut self, arguments: &str, input: &mut Input) -> bool {
        let opened = FileCopy::parse(arguments).and_then(|copy| Ok((copy.input()?, copy.output()?, copy.statement)));
        match opened {
            Ok((mut file, mut output, statement)) => {
                self.exchange(&statement, file.as_mut().unwrap_or(input), Some(&mut *output))
            }
            Err(why) => {
                eprintln!("{why}");
                false
            }
        }
    }

    /// Runs statements and prints what comes back; false if one failed.
    fn execute(&mut self, sql: &str, input: &mut Input) -> bool {
        self.exchange(sql, input, None)
    }

    /// `input` and `output` are for the data of COPY; without an output they are shown.
    fn exchange(&mut self, sql: &str, input: &mut Input, output: Option<&mut dyn Write>) -> bool {
        let started = Instant::now();
        let exchange = converse(&mut self.session, sql, input, output);
        match self.runtime.block_on(exchange) {
            Ok(ended) => {
                self.mark = ended.mark;
                if ended.is_well && self.timing {
                    println!("Time: {:.3} ms", started.elapsed().as_secs_f64() * 1000.0);
                }
                ended.is_well
            }
            Err(error) => {
                let loss = Loss::during(sql, !std::mem::take(&mut self.mark).is_empty());
                self.has_lost_transaction = loss == Loss::RolledBack;
                eprintln!("{error}\n{}", loss.explanation());
                self.connect_again();
                false
            }
        }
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

/// How the server left a text of statements.
struct Ended {
    is_well: bool,
    mark: &'static str,
}

/// Sends statements and deals with all that comes back, until the server waits for the next ones. Ctrl-C cancels them.
async fn converse(
    session: &mut Session,
    sql: &str,
    input: &mut Input,
    output: Option<&mut dyn Write>,
) -> io::Result<Ended> {
    let (is_shown, mut stdout) = (output.is_none(), io::stdout());
    let output = output.unwrap_or(&mut stdout);
    let mut interrupt = signal(SignalKind::interrupt())?;
    let (mut answer, mut is_well, mut unwritten) = (Answer::default(), true, None);
    session.send(|message| frontend::query(sql, message)).await?;
    loop {
        let message = tokio::select! {
            message = session.next() => message?,
            _ = interrupt.recv() => {
                // The server answers with an error, if it is not done before.
                session.canceller().cancel().await?;
                continue;
            }
        };
        match message {
            Message::RowDescription(columns) => answer.begin(&columns)?,
            Message::DataRow(row) => answer.row(&row)?,
            Message::CommandComplete(body) => answer.complete(body.tag()?),
            Message::NoticeResponse(notice) => Report::read(notice.fields())?.print(sql),
            Message::ErrorResponse(error) => {
                is_well = false;
                answer = Answer::default();
                Report::read(error.fields())?.print(sql);
            }
            Message::CopyInResponse(body) => copy::send(session, input, body.format() == 1, &mut interrupt).await?,
            Message::CopyOutResponse(_) if is_shown => answer.data_follows(),
            // The server sends the rest all the same.
            Message::CopyData(data) if unwritten.is_none() => unwritten = output.write_all(data.data()).err(),
            Message::CopyDone if unwritten.is_none() => unwritten = output.flush().err(),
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
                return Ok(Ended { is_well: is_well && unwritten.is_none(), mark });
            }
            _ => {}
        }
    }
}
