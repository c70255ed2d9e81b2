//! The messages of a feed that its sink has not taken yet, and their division into batches.
//!
//! A destination does not announce its limits, so the outbox finds them. It halves a batch that is refused until one
//! message is left, which is then the cause. It also halves a batch that keeps failing in another way: a server may close
//! the connection on a large request, and a slow link may not carry one in time. Each full batch that is delivered lets the
//! next one grow a little.
//!
//! Only a row that is refused alone can be skipped. Truncations and resolved timestamps never are, nor is a row on
//! which the destination closes the connection without a response. An update carries the old values too, so the change
//! that repairs a row may also be skipped.

use std::collections::VecDeque;

use sqlstate::SqlError;

use super::sink::{Message, SendError};

/// Half of Kafka's default limit for a request.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// A batch grows by this fraction of its size.
const GROWTH_DIVISOR: usize = 8;

/// A batch is halved from this many consecutive failures on, even if none is a refusal.
const FAILURES_BEFORE_SPLIT: u32 = 3;

pub(super) struct Outbox {
    messages: VecDeque<Message>,
    /// The number of the first message.
    first: u64,
    /// The size of all messages.
    bytes: usize,
    /// Only a batch of one message is larger.
    batch_bytes: usize,
    failures: u32,
}

/// What the feed does after an attempt to send.
pub(super) enum Next {
    /// It sends the next batch at once.
    Continue,
    /// It shows the error, and pauses.
    Wait(SqlError),
    /// It waits, or calls [`Outbox::skip`]. The first message is a row that the destination refuses.
    BadRow(SqlError),
}

impl Outbox {
    pub fn new() -> Outbox {
        Outbox { messages: VecDeque::new(), first: 0, bytes: 0, batch_bytes: BATCH_BYTES_MAX, failures: 0 }
    }

    pub fn push(&mut self, message: Message) {
        self.bytes += message.bytes();
        self.messages.push_back(message);
    }

    /// True if the messages do not fit into one batch of the largest size.
    pub fn is_full(&self) -> bool {
        self.bytes > BATCH_BYTES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// The messages to send next, and the number of the first.
    pub fn batch(&mut self) -> (u64, &[Message]) {
        let (count, _) = self.measure();
        (self.first, &self.messages.make_contiguous()[..count])
    }

    /// Takes the outcome of sending [`Outbox::batch`].
    pub fn settle(&mut self, outcome: Result<(), SendError>) -> Next {
        let (count, bytes) = self.measure();
        assert!(count > 0, "an empty batch is not sent");
        let Err(error) = outcome else {
            self.remove(count);
            if !self.is_empty() {
                self.batch_bytes = BATCH_BYTES_MAX.min(self.batch_bytes + self.batch_bytes.div_ceil(GROWTH_DIVISOR));
            }
            return Next::Continue;
        };
        let is_refusal = matches!(error, SendError::Refused(_));
        self.failures = self.failures.saturating_add(1);
        if count > 1 && (is_refusal || self.failures >= FAILURES_BEFORE_SPLIT) {
            self.batch_bytes = bytes / 2;
        }
        let (error, message) = (error.into_cause(), &self.messages[0]);
        if count > 1 {
            return if is_refusal { Next::Continue } else { Next::Wait(error) };
        }
        let error = error.with_detail(format!("The message has {bytes} bytes, and is {}.", message.describe()));
        if is_refusal && message.is_row() { Next::BadRow(error) } else { Next::Wait(error) }
    }

    /// Leaves out the first message.
    pub fn skip(&mut self) {
        assert!(self.messages[0].is_row(), "a truncation or a resolved timestamp is never skipped");
        self.remove(1);
    }

    /// The number of messages in the next batch, and their size.
    fn measure(&self) -> (usize, usize) {
        let (mut count, mut bytes) = (0, 0);
        for message in &self.messages {
            if count > 0 && bytes + message.bytes() > self.batch_bytes {
                break;
            }
            (count, bytes) = (count + 1, bytes + message.bytes());
        }
        (count, bytes)
    }

    fn remove(&mut self, count: usize) {
        self.bytes -= self.messages.drain(..count).map(|message| message.bytes()).sum::<usize>();
        (self.first, self.failures) = (self.first + count as u64, 0);
        assert_eq!(self.bytes == 0, self.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use keyspace::Timestamp;

    use super::*;
    use crate::feed::sink::MessageKind;

    fn error() -> SqlError {
        SqlError::new(sqlstate::IO_ERROR, "too large")
    }

    /// Sends rows of these sizes to a sink with a limit. Returns the numbers of those that arrive, and counts the requests.
    fn deliver(sizes: &[usize], limit: usize, failure: fn(SqlError) -> SendError) -> (Vec<u64>, usize) {
        let (mut outbox, mut arrived, mut requests) = (Outbox::new(), Vec::new(), 0);
        for (number, size) in (0..).zip(sizes) {
            let (key, value) = (String::new(), "x".repeat(*size));
            outbox.push(Message { topic: None, kind: MessageKind::Write, key, value, at: Timestamp(number) });
        }
        while !outbox.is_empty() {
            let (first, batch) = outbox.batch();
            assert_eq!(first, batch[0].at.0);
            let fits = batch.iter().map(Message::bytes).sum::<usize>() <= limit;
            arrived.extend(batch.iter().filter(|_| fits).map(|message| message.at.0));
            if let Next::BadRow(_) = outbox.settle(if fits { Ok(()) } else { Err(failure(error())) }) {
                outbox.skip();
            }
            requests += 1;
            assert!(requests < 1000, "the outbox is stuck");
        }
        (arrived, requests)
    }

    #[test]
    fn a_batch_ends_before_the_row_that_would_make_it_too_large() {
        assert_eq!(deliver(&[450_000, 700_000], 1_000_000, SendError::Refused), (vec![0, 1], 2));
    }

    #[test]
    fn batches_adapt_to_a_limit_however_it_is_reported() {
        for failure in [SendError::Refused, SendError::Unavailable] {
            let (arrived, requests) = deliver(&[200; 5000], 20_000, failure);
            assert_eq!(arrived, Vec::from_iter(0..5000));
            assert!(requests < 120, "{requests} requests, where 50 are needed");
        }
    }

    #[test]
    fn only_rows_that_are_refused_alone_can_be_skipped() {
        assert_eq!(deliver(&[10, 500, 10, 90, 90, 101], 100, SendError::Refused).0, [0, 2, 3, 4]);
        let mut outbox = Outbox::new();
        outbox.push(Message::resolved(Timestamp(1)));
        assert!(matches!(outbox.settle(Err(SendError::Refused(error()))), Next::Wait(_)));
    }
}
