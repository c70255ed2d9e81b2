//! The messages of a slot, from its position on.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use txn::CatalogTimestamp;
use types::Oid;

use super::encoder::{Encoder, Message};
use super::hold::SlotHold;
use super::plugin::PluginOptions;
use super::{plugin_registry, positions};
use crate::Lsn;
use crate::service::Service;
use crate::stream::{ChangeStream, Round, TextStyle};

/// A batch ends at about this size, also within a transaction.
const BATCH_BYTES: usize = 64 << 10;

pub struct DecoderOptions {
    /// Transactions before this position are skipped, as are those that the slot has confirmed.
    pub start: Lsn,
    pub plugin: PluginOptions,
    pub style: TextStyle,
}

pub struct Decoder {
    hold: Arc<SlotHold>,
    stream: ChangeStream,
    encoder: Encoder,
    round: Option<Round>,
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
            return Err(SqlError::invalid_parameter(message));
        }
        let catalog = service.catalogs.at(now, None).await?;
        let plugin = plugin_registry::open(&slot.plugin, Oid(slot.database), &options.plugin, options.style)?;
        plugin.check(&catalog)?;
        let from = hold.add_reader(position, &options.plugin).await?.max(position.last_included());
        let stream = ChangeStream::new(service, &slot.protection(), plugin.selection(), from);
        Ok(Decoder { hold, stream, encoder: Encoder::new(plugin), round: None, position })
    }

    pub fn hold(&self) -> &Arc<SlotHold> {
        &self.hold
    }

    pub fn is_binary(&self) -> bool {
        self.encoder.plugin.is_binary()
    }

    /// All transactions before this position have been returned.
    pub fn position(&self) -> Lsn {
        self.position
    }

    /// Waits for the next messages. There may be none if only the position has moved.
    pub async fn next_batch(&mut self) -> SqlResult<Vec<Message>> {
        while self.round.is_none() {
            let round = self.stream.next_round().await;
            self.begin_round(round).await?;
        }
        self.drain(false).await
    }

    /// The next messages up to `until`, without waiting for new ones. A batch never continues beyond a commit.
    pub async fn next_until(&mut self, until: CatalogTimestamp) -> SqlResult<Option<Vec<Message>>> {
        while self.round.is_none() {
            if self.stream.position() >= until.at {
                return Ok(None);
            }
            let round = self.stream.read_until(until).await;
            self.begin_round(round).await?;
        }
        self.drain(true).await.map(Some)
    }

    /// True between transactions.
    pub fn is_idle(&self) -> bool {
        !self.encoder.is_open
    }

    /// A quiet slot advances by itself, also while it is read. If the history that it has passed is gone, the stream follows it.
    async fn begin_round(&mut self, round: SqlResult<Round>) -> SqlResult<()> {
        match round {
            Ok(round) => self.round = Some(round),
            Err(error) if error.state() != sqlstate::SNAPSHOT_TOO_OLD => return Err(error),
            Err(_) => match self.hold.stored_read_from().await? {
                Some(from) if from > self.stream.position() => self.stream.skip_to(from),
                _ => return Err(self.hold.slot().lost_error()),
            },
        }
        Ok(())
    }

    async fn drain(&mut self, stops_at_commit: bool) -> SqlResult<Vec<Message>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(round) = self.round.as_mut().filter(|_| bytes < BATCH_BYTES) {
            let Some(event) = round.next().await? else {
                let end = if stops_at_commit { Lsn::after } else { positions::announced };
                self.position = self.position.max(end(round.resolved()));
                self.round = None;
                break;
            };
            let at = event.at;
            if event.change.ends_transaction() {
                self.position = Lsn::after(at);
            }
            for message in self.encoder.encode(event, round.transaction_size())? {
                self.hold.note_message(&message, at);
                bytes += message.data.len();
                batch.push(message);
            }
            if stops_at_commit && self.position > Lsn(at.0) && !batch.is_empty() {
                break;
            }
        }
        Ok(batch)
    }
}
