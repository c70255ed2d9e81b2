//! Receives the data of COPY FROM, and parses it into batches of rows.
//!
//! While the statement writes the batches of one piece of the data, another thread parses the next piece. An error is reported
//! after the batches that precede it, as if parsing and writing took turns.

use std::collections::VecDeque;
use std::mem::{replace, take};
use std::ops::RangeInclusive;

use env::{BoxFuture, Env};
use executor::{BATCH_ROWS, Batch};
use functions::PostponedChecks;
use futures::future::{poll_immediate, ready};
use sqlstate::{SqlError, SqlResult};

use crate::rows::RowReader;
use crate::session::{ParseScope, Source};

/// A batch of wide lines ends at about this size.
const BATCH_BYTES: usize = 1 << 20;

/// A piece consists of the messages that have arrived, up to about this size.
const PIECE_BYTES: usize = 256 << 10;

/// Parsing pauses after the batch that reaches this many values, because a single message may be huge.
const PIECE_VALUES: usize = 32 << 10;

pub(crate) struct ParsedLines {
    /// The fields of each line.
    pub rows: Batch,
    pub checks: PostponedChecks,
    pub numbers: RangeInclusive<u64>,
}

pub(crate) struct Batches<'a> {
    env: &'a Env,
    source: &'a mut dyn Source,
    parsed: VecDeque<ParsedLines>,
    /// `None` once all data is parsed.
    parser: Option<BoxFuture<'static, Box<Parser>>>,
    /// It follows the parsed batches.
    failure: Option<SqlError>,
    pub bytes_received: u64,
}

impl<'a> Batches<'a> {
    pub fn new(env: &'a Env, source: &'a mut dyn Source, reader: RowReader, scope: Box<dyn ParseScope>) -> Batches<'a> {
        let parser = Box::new(Parser {
            reader,
            scope,
            received: Vec::new(),
            end: None,
            state: State::NeedsData,
            rows: Batch::default(),
            bytes: 0,
            first_line: 1,
            checks: PostponedChecks::default(),
            parsed: Vec::new(),
        });
        let parser: Option<BoxFuture<'static, _>> = Some(Box::pin(ready(parser)));
        Batches { env, source, parsed: VecDeque::new(), parser, failure: None, bytes_received: 0 }
    }

    /// `None` at the end.
    pub async fn next(&mut self) -> SqlResult<Option<ParsedLines>> {
        while self.parsed.is_empty() {
            let Some(parser) = self.parser.take() else { return self.failure.take().map_or(Ok(None), Err) };
            let mut parser = parser.await;
            self.parsed = take(&mut parser.parsed).into();
            match parser.state {
                State::Ended(outcome) => {
                    self.failure = outcome.err();
                    continue;
                }
                State::NeedsData => self.receive(&mut parser).await,
                State::Paused => {}
            }
            self.parser = Some(match self.parsed.is_empty() {
                true => Box::pin(ready(parser.parse())),
                false => self.env.blocking(|| parser.parse()),
            });
        }
        Ok(self.parsed.pop_front())
    }

    /// Waits for the client only if there is nothing else to do.
    async fn receive(&mut self, parser: &mut Parser) {
        let mut bytes = 0;
        while bytes < PIECE_BYTES && parser.end.is_none() {
            let message = self.source.receive();
            let may_wait = self.parsed.is_empty() && parser.received.is_empty();
            match if may_wait { Some(message.await) } else { poll_immediate(message).await } {
                Some(Ok(Some(data))) => {
                    self.bytes_received += data.len() as u64;
                    bytes += data.len() + size_of_val(&data);
                    parser.received.extend_from_slice(&data);
                }
                Some(end) => parser.end = Some(end.map(drop)),
                None => break,
            }
        }
    }
}

enum State {
    NeedsData,
    Paused,
    Ended(SqlResult<()>),
}

struct Parser {
    reader: RowReader,
    scope: Box<dyn ParseScope>,
    /// The data that the reader has not seen yet. Some clients send a message for each line.
    received: Vec<u8>,
    /// How the client has ended its data.
    end: Option<SqlResult<()>>,
    state: State,
    /// The batch that is being filled, the bytes that were read for it, and its first line.
    rows: Batch,
    bytes: usize,
    first_line: u64,
    checks: PostponedChecks,
    parsed: Vec<ParsedLines>,
}

impl Parser {
    fn parse(mut self: Box<Parser>) -> Box<Parser> {
        self.state = self.parse_piece().unwrap_or_else(|error| State::Ended(Err(error)));
        self
    }

    fn parse_piece(&mut self) -> SqlResult<State> {
        if !self.received.is_empty() {
            self.bytes += self.received.len();
            self.reader.feed(&self.received)?;
            self.received.clear();
            self.received.shrink_to(2 * PIECE_BYTES);
        }
        if matches!((&self.state, &self.end), (State::NeedsData, Some(Ok(())))) {
            self.reader.finish()?;
        }
        let mut values = 0;
        while self.fill_batch()? {
            values += BATCH_ROWS * self.rows.width().max(1);
            self.close_batch();
            if values >= PIECE_VALUES {
                return Ok(State::Paused);
            }
        }
        let has_ended = self.end.take().transpose()?.is_some();
        if !self.rows.is_empty() && (has_ended || self.bytes >= BATCH_BYTES) {
            self.close_batch();
        }
        Ok(if has_ended { State::Ended(Ok(())) } else { State::NeedsData })
    }

    /// Returns false if the data runs out first.
    fn fill_batch(&mut self) -> SqlResult<bool> {
        let eval = self.scope.eval();
        self.reader.postponing(&mut self.checks, |reader| {
            while self.rows.len() < BATCH_ROWS {
                if !reader.next(&eval, &mut self.rows)? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    fn close_batch(&mut self) {
        let numbers = self.first_line..=self.reader.line();
        (self.first_line, self.bytes) = (numbers.end() + 1, 0);
        let next = Batch::with_capacity(self.rows.len(), self.rows.width());
        self.parsed.push(ParsedLines { rows: replace(&mut self.rows, next), checks: take(&mut self.checks), numbers });
    }
}
