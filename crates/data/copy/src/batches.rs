//! Receives the data of COPY FROM, and parses it into batches of rows.
//!
//! The statement only finds the ends of the lines. Other threads parse whole batches of them, while it writes the earlier ones. An
//! error is reported after the batches that precede it, as if parsing and writing took turns.

use bytes::Bytes;
use env::{FastPath, Pipeline};
use executor::Context;
use futures::future::poll_immediate;
use sqlstate::{SqlError, SqlResult};

use crate::rows::{LineBatch, ParsedLines, RowReader};
use crate::session::{ParseScope, Session, Source};

/// A message may be huge, so the reader gets it in pieces of this size.
const PIECE_BYTES: usize = 256 << 10;

pub(crate) struct Batches<'a> {
    ctx: &'a Context,
    session: &'a dyn Session,
    source: &'a mut dyn Source,
    /// The rest of the last message.
    unread: Bytes,
    has_all_data: bool,
    reader: RowReader,
    /// The batch that is being filled.
    open: LineBatch,
    /// The last line was read, or an error has ended the data.
    is_over: bool,
    parsing: Pipeline<SqlResult<ParsedLines>>,
    pub bytes_received: u64,
}

impl<'a> Batches<'a> {
    pub fn new(
        ctx: &'a Context,
        session: &'a dyn Session,
        source: &'a mut dyn Source,
        reader: RowReader,
    ) -> Batches<'a> {
        let parsing = Pipeline::new(&ctx.shared.env, Some(&ctx.shared.memory));
        Batches {
            ctx,
            session,
            source,
            unread: Bytes::new(),
            has_all_data: false,
            open: reader.begin_batch(None),
            is_over: false,
            // Rejected lines are counted and reported in their order.
            parsing: if reader.skips_errors() { parsing.one_at_a_time() } else { parsing },
            reader,
            bytes_received: 0,
        }
    }

    /// True if [`Batches::next`] will not wait for the client.
    pub fn has_next(&self) -> bool {
        !self.parsing.is_empty()
    }

    /// `None` at the end. A batch has no rows if all of its lines were rejected.
    pub async fn next(&mut self) -> SqlResult<Option<ParsedLines>> {
        while self.parsing.is_empty() && !self.is_over {
            let Some(parse) = self.fill_batch(true).await else { continue };
            if self.is_over || !self.ctx.fast_paths().is_enabled(FastPath::ParallelLoad) {
                return parse.run().map(Some);
            }
            self.start(parse);
            self.read_ahead().await;
        }
        let parsed = self.parsing.next().await.transpose()?;
        self.read_ahead().await;
        Ok(parsed)
    }

    /// Starts to parse the batches that have arrived.
    async fn read_ahead(&mut self) {
        while !(self.is_over || self.parsing.is_full())
            && self.ctx.fast_paths().is_enabled(FastPath::ParallelLoad)
            && let Some(parse) = self.fill_batch(false).await
        {
            self.start(parse);
        }
    }

    fn start(&mut self, parse: Parse) {
        self.ctx.fast_paths().count(FastPath::ParallelLoad);
        self.parsing.start(parse.lines.memory_bytes(), || parse.run());
    }

    /// `None` if the batch is not complete yet, or if the data has ended before it.
    async fn fill_batch(&mut self, may_wait: bool) -> Option<Parse> {
        let failure = match self.read_lines(may_wait).await {
            Ok(is_complete) if !is_complete || self.open.is_empty() => return None,
            outcome => outcome.err(),
        };
        self.is_over |= failure.is_some();
        let next = self.reader.begin_batch(Some(&self.open).filter(|_| !self.is_over));
        let lines = std::mem::replace(&mut self.open, next);
        Some(Parse { lines, failure, scope: self.session.parse_scope() })
    }

    /// Reads until the batch is full or the data ends. Returns false if that needs a message that has not arrived.
    async fn read_lines(&mut self, may_wait: bool) -> SqlResult<bool> {
        while !self.open.fill(&mut self.reader)? {
            if !self.unread.is_empty() {
                self.reader.feed(&self.unread.split_to(self.unread.len().min(PIECE_BYTES)))?;
                continue;
            }
            if self.has_all_data {
                self.is_over = true;
                break;
            }
            let message = match poll_immediate(self.source.receive()).await {
                Some(message) => message,
                None if may_wait => {
                    // The client hears of an invalid line without sending more.
                    self.open.parse(&self.session.parse_scope().eval())?;
                    self.source.receive().await
                }
                None => return Ok(false),
            };
            match message? {
                Some(data) => {
                    self.bytes_received += data.len() as u64;
                    self.unread = data;
                }
                None => {
                    self.has_all_data = true;
                    self.reader.finish()?;
                }
            }
        }
        Ok(true)
    }
}

/// The work for one batch.
struct Parse {
    lines: LineBatch,
    /// The error that follows its last line.
    failure: Option<SqlError>,
    scope: Box<dyn ParseScope>,
}

impl Parse {
    fn run(mut self) -> SqlResult<ParsedLines> {
        self.lines.parse(&self.scope.eval())?;
        self.failure.map_or(Ok(self.lines.finish()), Err)
    }
}
