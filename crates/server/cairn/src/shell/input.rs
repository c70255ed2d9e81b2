//! The source of statements and of COPY data: a terminal with line editing and history, or any other reader.

use std::fs::File;
use std::io::{BufRead, BufReader, IsTerminal, Read};
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{CompletionType, Config, Editor};

use super::completion::Names;
use crate::verb::Failure;

pub enum Input {
    Terminal {
        editor: Box<Editor<Names, DefaultHistory>>,
        history: Option<PathBuf>,
    },
    /// Standard input without line editing. It has no buffer of its own, so several can take turns.
    Standard,
    Reader {
        reader: Box<dyn BufRead>,
        lines_read: u64,
    },
}

pub enum Line {
    /// With its line ending, which only the last line may lack.
    Text(Vec<u8>),
    /// Ctrl-C.
    Cancelled,
    End,
}

/// The size of a block of binary input.
const BLOCK: u64 = 1 << 16;

impl Input {
    pub fn standard() -> Result<Input, Failure> {
        if !std::io::stdin().is_terminal() {
            return Ok(Input::Standard);
        }
        let config = Config::builder().max_history_size(1000)?.completion_type(CompletionType::List).build();
        let mut editor = Editor::with_config(config)?;
        let history = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cairn_history"));
        if let Some(path) = &history {
            // The first run has no history yet.
            let _none_yet = editor.load_history(path);
        }
        Ok(Input::Terminal { editor: Box::new(editor), history })
    }

    /// `-` is standard input, and a name that ends in `.gz` is decompressed. A byte order mark at the start is skipped.
    pub fn file(path: &Path) -> Result<Input, Failure> {
        const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
        if path == Path::new("-") {
            return Ok(Input::Standard);
        }
        let unreadable = |error| Failure::new(format!("cannot read {}: {error}", path.display()));
        let mut file: Box<dyn Read> = Box::new(File::open(path).map_err(unreadable)?);
        if path.extension().is_some_and(|it| it == "gz") {
            file = Box::new(MultiGzDecoder::new(file));
        }
        let mut reader = BufReader::new(file);
        if reader.fill_buf().map_err(unreadable)?.starts_with(BYTE_ORDER_MARK) {
            reader.consume(BYTE_ORDER_MARK.len());
        }
        Ok(Input::of(reader))
    }

    pub fn of(reader: impl BufRead + 'static) -> Input {
        Input::Reader { reader: Box::new(reader), lines_read: 0 }
    }

    pub fn empty() -> Input {
        Input::of(std::io::empty())
    }

    pub fn complete_with(&mut self, names: Names) {
        if let Input::Terminal { editor, .. } = self {
            editor.set_helper(Some(names));
        }
    }

    pub fn is_terminal(&self) -> bool {
        matches!(self, Input::Terminal { .. })
    }

    pub fn line(&mut self, prompt: &str) -> Result<Line, Failure> {
        match self {
            Input::Terminal { editor, .. } => match editor.readline(prompt) {
                Ok(line) => Ok(Line::Text((line + "\n").into_bytes())),
                Err(ReadlineError::Interrupted) => Ok(Line::Cancelled),
                Err(ReadlineError::Eof) => Ok(Line::End),
                Err(error) => Err(error.into()),
            },
            Input::Standard => read_line(std::io::stdin().lock()),
            Input::Reader { reader, lines_read } => {
                let line = read_line(reader)?;
                *lines_read += u64::from(matches!(line, Line::Text(_)));
                Ok(line)
            }
        }
    }

    /// Reads the next block of raw bytes.
    pub fn block(&mut self) -> Result<Line, Failure> {
        let mut block = Vec::new();
        match self {
            Input::Terminal { .. } => return self.line(""),
            Input::Standard => std::io::stdin().take(BLOCK).read_to_end(&mut block)?,
            Input::Reader { reader, .. } => reader.take(BLOCK).read_to_end(&mut block)?,
        };
        Ok(if block.is_empty() { Line::End } else { Line::Text(block) })
    }

    /// Adds to the history, unless the text may contain a password.
    pub fn remember(&mut self, what: &str) {
        if let Input::Terminal { editor, .. } = self
            && !what.to_ascii_lowercase().contains("password")
        {
            let _forgotten = editor.add_history_entry(what.trim());
        }
    }

    pub fn save_history(&mut self) -> Result<(), Failure> {
        match self {
            Input::Terminal { editor, history: Some(path) } => Ok(editor.save_history(path)?),
            _ => Ok(()),
        }
    }
}

/// The file that a command names. As in psql, a leading `~/` is the home directory.
pub fn path_of(name: &str) -> PathBuf {
    match (name.strip_prefix("~/"), std::env::var_os("HOME")) {
        (Some(rest), Some(home)) => PathBuf::from(home).join(rest.trim_start_matches('/')),
        _ => PathBuf::from(name),
    }
}

/// A line of a script as text. A statement cannot contain NUL, which is also the sign of UTF-16 without a byte order mark.
pub fn decode(line: &[u8]) -> Result<String, Failure> {
    match std::str::from_utf8(line) {
        Ok(text) if !text.contains('\0') => Ok(text.to_owned()),
        _ => {
            let start: String = String::from_utf8_lossy(line).trim().chars().take(60).collect();
            Err(Failure::new(format!(
                "the script is not UTF-8 text in the line that begins {start:?}; the remaining statements were not run. \
                 Save it as UTF-8, or run it with psql"
            )))
        }
    }
}

fn read_line(mut reader: impl BufRead) -> Result<Line, Failure> {
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line)?;
    Ok(if line.is_empty() { Line::End } else { Line::Text(line) })
}
