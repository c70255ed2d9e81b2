//! Splits the ranges of new tables and indexes once their transaction has committed. A failure is only logged.

use catalog::{Catalog, Table};
use ddl::AfterCommit;
use env::BoxFuture;
use keyspace::{IndexId, Key, Timestamp, TxnId};
use sqlstate::{Notice, SqlResult};

use super::StatementContext;
use crate::services::Server;

/// Ranges are split further when their load calls for it.
const SHARD_RANGES_PER_NODE: usize = 4;

/// A timeout or a cancel request skips the remaining splits. That is only a warning, because the commit stands.
pub fn run(cx: &StatementContext, steps: Vec<AfterCommit>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let server = cx.server();
        for step in steps {
            for key in split_keys(server, step).await {
                if let Err(interruption) = cx.state().cancel.check() {
                    let message = format!("the remaining ranges were not split: {}", interruption.0.message);
                    cx.notice(Notice::warning(sqlstate::QUERY_CANCELED, message));
                    return;
                }
                if let Err(error) = server.config.txn.split_and_keep_at(key.clone()).await {
                    tracing::warn!(%key, %error, "a range was not split");
                }
            }
        }
    })
}

async fn split_keys(server: &Server, step: AfterCommit) -> Vec<Key> {
    let (keys, table) = match step {
        AfterCommit::SplitAt(keys) => return keys,
        AfterCommit::SplitShards { table, index } => {
            let ranges = ranges_for_shards(server).await;
            (shard_split_keys(&table, index, ranges), table)
        }
        AfterCommit::SplitRowIds { table, ranges } => {
            (row_id_split_keys(&table, ranges, server.config.env.wall_ms()), table)
        }
    };
    keys.unwrap_or_else(|error| {
        tracing::warn!(table = table.name, error = error.0.message, "a table was not split");
        Vec::new()
    })
}

/// Row ids are made of the oracle's milliseconds, so these keys are where the next few inserts will be.
fn row_id_split_keys(table: &Table, ranges: u32, now_ms: u64) -> SqlResult<Vec<Key>> {
    let format = executor::TableFormat::new(table, &Catalog::default())?;
    let mut keys = Vec::new();
    for number in 1..ranges {
        let start = TxnId(Timestamp::new(now_ms + 15 + 5 * u64::from(number), 0).0);
        keys.extend(format.primary().split_keys(&[executor::write::row_id(start, 0)])?);
    }
    Ok(keys)
}

/// The number of ranges for a sharded index. On a single node one range serves all shards equally well.
async fn ranges_for_shards(server: &Server) -> usize {
    let at_least = server.config.env.knobs().split_new_tables as usize;
    let Some(cluster) = &server.views().cluster else { return at_least };
    let nodes = cluster.nodes().await.unwrap_or_default();
    match nodes.iter().filter(|node| node.live).count() {
        0 | 1 => at_least,
        live => at_least.max(live * SHARD_RANGES_PER_NODE),
    }
}

/// The keys that separate an index from the adjacent ones and divide its shards evenly among `ranges` ranges.
fn shard_split_keys(table: &Table, index: IndexId, ranges: usize) -> SqlResult<Vec<Key>> {
    let format = executor::TableFormat::new(table, &Catalog::default())?;
    let Some(index) = format.indexes.iter().find(|format| format.id == index) else { return Ok(Vec::new()) };
    if ranges < 2 {
        return Ok(Vec::new());
    }
    let shards: Vec<Vec<u8>> = index.shard_prefixes().collect();
    let ranges = ranges.min(shards.len());
    let starts = (0..ranges).map(|range| Key::from(&shards[range * shards.len() / ranges][..]));
    Ok(starts.chain([Key::from(index.prefix()).prefix_end()]).collect())
}
