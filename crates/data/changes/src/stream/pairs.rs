//! Pairs all rows of a table before a transaction with those after it, by a key that the consumer computes.

use keyspace::Timestamp;
use sqlstate::SqlResult;
use tokio::task::coop::consume_budget;
use txn::TxnClient;
use types::Row;

use super::sorter::{Record, Sorted, Sorter};
use super::source::TableSource;
use super::view::View;

pub(crate) struct RowPairs {
    sources: [TableSource; 2],
    pairs: Sorted,
}

impl RowPairs {
    /// `sources` are the table before and after the commit at `at`. `key_of` gets an index into them, and a row of that one.
    pub async fn read(
        txn: &TxnClient,
        sources: [TableSource; 2],
        at: Timestamp,
        key_of: impl Fn(usize, &Row) -> SqlResult<String> + Send + Sync,
    ) -> SqlResult<RowPairs> {
        let mut rows = Sorter::new(txn.scratch());
        for (side, visible_at) in [(0, at.before()), (1, at)] {
            let mut scan = View::at(txn, visible_at).scan(sources[side].span());
            while let Some(entry) = scan.next_row().await? {
                let key = key_of(side, &sources[side].decode(&entry.key, &entry.value)?)?;
                let (old, new) = if side == 0 { (Some(entry), None) } else { (None, Some(entry)) };
                rows.push(Record { key: key.into(), old, new, ..Record::default() })?;
            }
        }
        let (mut rows, mut pairs) = (rows.finish()?, Sorter::new(txn.scratch()));
        while let Some(mut record) = rows.pop()? {
            // A new row sorts before the old one with its key.
            if let Some(earlier) = rows.pop_if(|next| next.key == record.key)? {
                record.old = earlier.old;
            }
            record.rank = u64::from(record.new.is_some());
            pairs.push(record)?;
            consume_budget().await;
        }
        Ok(RowPairs { sources, pairs: pairs.finish()? })
    }

    /// The old and the new row of the next key. The keys without a new row come first.
    pub async fn next(&mut self) -> SqlResult<Option<[Option<Row>; 2]>> {
        consume_budget().await;
        let Some(Record { old, new, .. }) = self.pairs.pop()? else { return Ok(None) };
        let old = old.map(|it| self.sources[0].decode(&it.key, &it.value)).transpose()?;
        let new = new.map(|it| self.sources[1].decode(&it.key, &it.value)).transpose()?;
        Ok(Some([old, new]))
    }
}
