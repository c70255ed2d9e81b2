//! The data of COPY, and psql's `\copy`, which has it in a file on this side.

use std::fs::File;
use std::io::{self, BufReader, BufWriter};

use bytes::{BufMut, BytesMut};
use postgres_protocol::message::frontend::{self, CopyData};
use tokio::signal::unix::Signal;

use super::input::{Input, Line, path_of};
use super::session::Session;
use crate::verb::Failure;

/// The most bytes that are sent at once.
const BLOCK: usize = 1 << 16;

/// Gives the server all that `input` has, up to `\.` or its end.
pub async fn send(session: &mut Session, input: &mut Input, is_binary: bool, interrupt: &mut Signal) -> io::Result<()> {
    if input.is_terminal() {
        println!("Enter data to be copied followed by a newline.");
        println!("End with a backslash and a period on a line by itself, or an EOF signal.");
    }
    let mut block = BytesMut::new();
    let end = loop {
        let next = next_data(input, is_binary);
        let is_last = !matches!(next, Ok(Some(_)));
        if let Ok(Some(data)) = &next {
            block.put_slice(data);
        }
        if block.len() < BLOCK && !is_last {
            continue;
        }
        // The same Ctrl-C may have killed the writer of our input, so the data may be incomplete.
        if is_interrupted(interrupt).await {
            break Err("canceled by user".to_owned());
        }
        if let Err(why) = next {
            break Err(why);
        }
        send_block(session, block.split(), interrupt).await?;
        if is_last {
            break Ok(());
        }
    };
    session
        .send(|message| match &end {
            Ok(()) => {
                frontend::copy_done(message);
                Ok(())
            }
            Err(why) => frontend::copy_fail(why, message),
        })
        .await
}

/// The next piece of data, or `None` at the end. The error says why the data could not be read.
fn next_data(input: &mut Input, is_binary: bool) -> Result<Option<Vec<u8>>, String> {
    let line = if is_binary { input.block() } else { input.line(">> ") };
    match line {
        Ok(Line::Text(line)) if !is_binary && matches!(&line[..], b"\\.\n" | b"\\.\r\n" | b"\\.") => Ok(None),
        Ok(Line::Text(line)) => Ok(Some(line)),
        Ok(Line::End) => Ok(None),
        Ok(Line::Cancelled) => Err("canceled by user".to_owned()),
        Err(Failure(why)) => Err(why),
    }
}

/// True if the signal has arrived. It does not wait for one.
pub async fn is_interrupted(interrupt: &mut Signal) -> bool {
    tokio::select! {
        biased;
        _ = interrupt.recv() => true,
        () = tokio::task::yield_now() => false,
    }
}

/// The server may take its time to read.
async fn send_block(session: &mut Session, block: BytesMut, interrupt: &mut Signal) -> io::Result<()> {
    if block.is_empty() {
        return Ok(());
    }
    let canceller = session.canceller();
    let mut sent = std::pin::pin!(session.send(|message| {
        CopyData::new(block)?.write(message);
        Ok(())
    }));
    loop {
        tokio::select! {
            sent = &mut sent => return sent,
            _ = interrupt.recv() => canceller.cancel().await?,
        }
    }
}

/// `\copy`: the statement for the server, and the file that takes the place of its STDIN or STDOUT.
pub struct FileCopy {
    pub statement: String,
    path: String,
    is_input: bool,
}

impl FileCopy {
    /// `arguments`: `table from 'file' …`, or `(query) to file …`.
    pub fn parse(arguments: &str) -> Result<FileCopy, String> {
        let usage = || "\\copy takes TABLE or (QUERY), FROM or TO, a file, and COPY's options".to_owned();
        let (before, word, after) = split_at_direction(arguments).ok_or_else(usage)?;
        let is_input = word.eq_ignore_ascii_case("from");
        let after = after.trim_start();
        let (path, options) = match after.strip_prefix('\'') {
            Some(quoted) => split_quoted(quoted).ok_or_else(usage)?,
            None => {
                let end = after.find(|character: char| character.is_whitespace() || character == ';');
                let (path, options) = after.split_at(end.unwrap_or(after.len()));
                (path.to_owned(), options)
            }
        };
        if path.is_empty() {
            return Err(usage());
        }
        if path.eq_ignore_ascii_case("program") {
            return Err("\\copy with a program is not supported here; psql does it".to_owned());
        }
        let place = if is_input { "STDIN" } else { "STDOUT" };
        let statement = format!("COPY {} {word} {place}{options}", before.trim());
        Ok(FileCopy { statement, path, is_input })
    }

    /// Opens the file that the command reads. `None` if its data comes from the same input as the statements.
    pub fn input(&self) -> Result<Option<Input>, String> {
        if self.is_input && self.path.eq_ignore_ascii_case("pstdin") {
            return Ok(Some(Input::Standard));
        }
        if !self.is_input || self.is_standard() {
            return Ok(None);
        }
        let file = File::open(path_of(&self.path)).map_err(|error| format!("{}: {error}", self.path))?;
        Ok(Some(Input::of(BufReader::new(file))))
    }

    /// Opens the file that the command writes. `None` if any output goes to standard output.
    pub fn output(&self) -> Result<Option<BufWriter<File>>, String> {
        if self.is_input || self.is_standard() {
            return Ok(None);
        }
        let file = File::create(path_of(&self.path)).map_err(|error| format!("{}: {error}", self.path))?;
        Ok(Some(BufWriter::new(file)))
    }

    fn is_standard(&self) -> bool {
        ["stdin", "stdout", "pstdin", "pstdout"].contains(&self.path.to_ascii_lowercase().as_str())
    }
}

/// Splits the text after an opening quote into the string and the rest. A doubled quote stands for one.
fn split_quoted(text: &str) -> Option<(String, &str)> {
    let mut end = text.find('\'')?;
    while text[end + 1..].starts_with('\'') {
        end += 2 + text[end + 2..].find('\'')?;
    }
    Some((text[..end].replace("''", "'"), &text[end + 1..]))
}

/// At the first FROM or TO outside parentheses and quotes.
fn split_at_direction(text: &str) -> Option<(&str, &str, &str)> {
    let (mut depth, mut quote, mut word) = (0_u32, None, 0);
    for (at, character) in text.char_indices().chain([(text.len(), ' ')]) {
        match (quote, character) {
            (Some(open), _) if open == character => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(character),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            (None, _) if character.is_whitespace() && depth == 0 => {
                let found = &text[word..at];
                if found.eq_ignore_ascii_case("from") || found.eq_ignore_ascii_case("to") {
                    return Some((&text[..word], found, &text[at..]));
                }
            }
            _ => {}
        }
        if character.is_whitespace() || character == ')' {
            word = at + character.len_utf8();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_takes_the_place_of_stdin_and_stdout() {
        for (arguments, statement, path) in [
            ("t from '/tmp/a b.csv' with (format csv)", "COPY t from STDIN with (format csv)", "/tmp/a b.csv"),
            ("t to 'it''s' csv", "COPY t to STDOUT csv", "it's"),
            ("t (a, b) FROM x.txt", "COPY t (a, b) FROM STDIN", "x.txt"),
            ("(select ' to ' from t)to out csv header", "COPY (select ' to ' from t) to STDOUT csv header", "out"),
            ("t from stdin; -- rows", "COPY t from STDIN; -- rows", "stdin"),
            ("\"from\" to out", "COPY \"from\" to STDOUT", "out"),
        ] {
            let copy = FileCopy::parse(arguments).expect("it is well formed");
            assert_eq!((copy.statement.as_str(), copy.path.as_str()), (statement, path));
        }
        for wrong in ["", "t", "t from", "t from 'x", "t from program 'ls'"] {
            assert!(FileCopy::parse(wrong).is_err(), "{wrong}");
        }
    }
}
