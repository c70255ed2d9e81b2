//! Turns the events of a stream into the numbered messages of an output plugin.

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::plugin::{Origin, Plugin, xid};
use super::positions::Numbering;
use crate::Lsn;
use crate::stream::{Change, Event};

/// The most bytes of a message that holds a whole transaction.
const JOINED_BYTES_MAX: usize = 64 << 20;

pub struct Message {
    pub lsn: Lsn,
    pub xid: u32,
    pub data: Vec<u8>,
}

pub(super) struct Encoder {
    pub plugin: Box<dyn Plugin>,
    numbering: Numbering,
    /// The LSN of the current transaction's BEGIN, which is sent only if a change produces a message.
    begin: Option<Lsn>,
    /// The BEGIN has been produced, and the COMMIT has not.
    pub is_open: bool,
    /// The output so far, if the plugin sends a transaction as one message.
    joined: Vec<u8>,
}

impl Encoder {
    pub fn new(plugin: Box<dyn Plugin>) -> Encoder {
        Encoder { plugin, numbering: Numbering::default(), begin: None, is_open: false, joined: Vec::new() }
    }

    /// `size` bounds the changes of the event's transaction.
    pub fn encode(&mut self, Event { at, catalog, change }: Event, size: u64) -> SqlResult<Vec<Message>> {
        let begin = *self.begin.get_or_insert_with(|| self.numbering.begin(at, size));
        let is_last = change.ends_transaction();
        let lsn = if is_last { Lsn::after(at) } else { self.numbering.next_change() };
        let origin = Origin { catalog: &catalog, at, lsn };
        let encoded = match &change {
            Change::Row { table, old, new, is_split } => {
                self.plugin.row(origin, table, old.as_ref(), new.as_ref(), *is_split)?
            }
            Change::Truncate(tables) => self.plugin.truncate(origin, tables)?,
            Change::Message(message) => self.plugin.message(origin, message)?,
            Change::Commit => {
                self.begin = None;
                Vec::from_iter(std::mem::take(&mut self.is_open).then(|| self.plugin.commit(at)))
            }
        };
        let xid = if is_last && self.begin.is_some() { 0 } else { xid(at) };
        let begins = !is_last && !encoded.is_empty() && !std::mem::replace(&mut self.is_open, true);
        let parts = begins.then(|| (begin, self.plugin.begin(at))).into_iter();
        let parts = parts.chain(encoded.into_iter().map(|data| (lsn, data))).filter(|(_, data)| !data.is_empty());
        if !self.plugin.joins_transactions() {
            return Ok(parts.map(|(lsn, data)| Message { lsn, xid, data }).collect());
        }
        parts.for_each(|(_, data)| self.joined.extend(data));
        if self.joined.len() > JOINED_BYTES_MAX {
            return Err(too_large(at));
        }
        let is_complete = is_last && !self.joined.is_empty();
        Ok(Vec::from_iter(is_complete.then(|| Message { lsn, xid, data: std::mem::take(&mut self.joined) })))
    }
}

fn too_large(at: Timestamp) -> SqlError {
    let message = format!("the transaction at {} exceeds {JOINED_BYTES_MAX} bytes as one message", Lsn(at.0));
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_hint("Use format-version 2, or write-in-chunks.")
}
