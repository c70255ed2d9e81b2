//! The messages of a slot, from its position on.

use std::sync::Arc;

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};
use txn::CatalogTimestamp;
use types::Oid;

use super::hold::SlotHold;
use super::plugin::{Plugin, PluginOptions, xid};
use super::plugin_registry;
use crate::Lsn;
use crate::service::Service;
use crate::stream::{Change, ChangeStream, Event, Round, TextStyle};

/// A batch ends at about this size, also within a transaction.
const BATCH_BYTES: usize = 64 << 10;

pub struct DecoderOptions {
    /// Transactions before this position are skipped, as are those that the slot has confirmed.
    pub start: Lsn,
    pub plugin: PluginOptions,
    pub style: TextStyle,
}

pub struct Message {
    pub lsn: Lsn,
    pub xid: u32,
    pub data: Vec<u8>,
}

pub struct Decoder {
    hold: Arc<SlotHold>,
    stream: ChangeStream,
    plugin: Box<dyn Plugin>,
    round: Option<Round>,
    /// The plugin has begun a transaction and not ended it.
    is_open: bool,
    position: Lsn,
}

impl Decoder {
    pub(super) async fn new(
        service: &Arc<Service>,
        hold: Arc<SlotHold>,
        options: DecoderOptions,
    ) -> SqlResult<Decoder> {
        let (slot, now) = (hold.slot(), service.txn.timestamp().await?);
        let (position, end) = (hold.confirmed().max(options.start), Lsn::after(now.at));
        if position >= end {
            let message = format!("requested starting point {position} is ahead of the position of this cluster {end}");
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        }
        let catalog = service.catalogs.at(now, None).await?;
        let plugin = plugin_registry::open(&slot.plugin, &catalog, Oid(slot.database), &options.plugin, options.style)?;
        let stream = ChangeStream::new(service, &slot.protection(), plugin.selection(), position.last_included());
        Ok(Decoder { hold, stream, plugin, round: None, is_open: false, position })
    }

    pub fn hold(&self) -> &Arc<SlotHold> {
        &self.hold
    }

    pub fn is_binary(&self) -> bool {
        self.plugin.is_binary()
    }

    /// All transactions before this position have been returned.
    pub fn position(&self) -> Lsn {
        self.position
    }

    /// Waits for the next messages. There may be none if only the position has moved.
    pub async fn next_batch(&mut self) -> SqlResult<Vec<Message>> {
        if self.round.is_none() {
            self.round = Some(self.stream.next_round().await.map_err(|error| self.explain(error))?);
        }
        self.drain(false).await
    }

    /// The next messages up to `until`, without waiting for new ones. A batch never continues beyond a commit.
    pub async fn next_until(&mut self, until: CatalogTimestamp) -> SqlResult<Option<Vec<Message>>> {
        if self.round.is_none() {
            if self.stream.position() >= until.at {
                return Ok(None);
            }
            self.round = Some(self.stream.read_until(until).await.map_err(|error| self.explain(error))?);
        }
        self.drain(true).await.map(Some)
    }

    /// True between transactions.
    pub fn is_idle(&self) -> bool {
        !self.is_open
    }

    fn explain(&self, error: SqlError) -> SqlError {
        if error.state() == sqlstate::SNAPSHOT_TOO_OLD { self.hold.slot().lost_error() } else { error }
    }

    async fn drain(&mut self, stops_at_commit: bool) -> SqlResult<Vec<Message>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(round) = self.round.as_mut().filter(|_| bytes < BATCH_BYTES) {
            let Some(event) = round.next().await? else {
                self.position = Lsn::after(round.resolved());
                self.round = None;
                break;
            };
            let known = batch.len();
            self.encode(event, &mut batch)?;
            bytes += batch[known..].iter().map(|message| message.data.len()).sum::<usize>();
            if stops_at_commit && !self.is_open && !batch.is_empty() {
                break;
            }
        }
        Ok(batch)
    }

    fn encode(&mut self, Event { at, catalog, change }: Event, batch: &mut Vec<Message>) -> SqlResult<()> {
        let message = |lsn, data| Message { lsn, xid: xid(at), data };
        let encoded = match change {
            Change::Row { table, old, new, is_split } => {
                self.plugin.row(&catalog, &table, old.as_ref(), new.as_ref(), is_split)?
            }
            Change::Truncate(tables) => self.plugin.truncate(&catalog, &tables)?,
            Change::Commit => {
                self.position = Lsn::after(at);
                batch.extend(std::mem::take(&mut self.is_open).then(|| message(self.position, self.plugin.commit(at))));
                return Ok(());
            }
        };
        let mut lsn = Lsn(at.0);
        if !encoded.is_empty() && !std::mem::replace(&mut self.is_open, true) {
            batch.push(message(lsn, self.plugin.begin(at)));
            lsn = first_change_lsn(at);
        }
        batch.extend(encoded.into_iter().map(|data| message(lsn, data)));
        Ok(())
    }
}

/// The changes of a transaction have no positions of their own. A consumer that restarts within one, as Debezium may, skips
/// messages until their LSN differs from the last one that it stored. It must differ at once, or changes would be lost.
fn first_change_lsn(at: Timestamp) -> Lsn {
    Lsn(at.before().0)
}
