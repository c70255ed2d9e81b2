//! Splits the ranges of new tables and indexes once their transaction has committed. A failure is only logged.

use catalog::{Catalog, Table};
use ddl::AfterCommit;
use env::BoxFuture;
use gateway::Server;
use keyspace::{IndexId, Key, Timestamp, TxnId};
use sqlstate::{Notice, SqlError, SqlResult};

use super::StatementContext;

/// Ranges are split further when their load calls for it.
const SHARD_RANGES_PER_NODE: usize = 4;

/// Only a superuser may grow the list of all ranges beyond this size. The list must fit into a message between nodes.
const RANGE_LIST_BYTES_MAX: usize = 16 << 20;

/// What a range counts in that list besides its bounds.
const RANGE_BYTES: usize = 1 << 10;

/// A session measures the list again after it has added this much, because other sessions may be adding to it too.
const UNMEASURED_BYTES_MAX: usize = 128 << 10;

/// A timeout, a cancel request or a full list of ranges skips the remaining splits. That is only a warning, because the commit
/// stands.
pub fn run(cx: &StatementContext, steps: Vec<AfterCommit>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let (server, mut allowed_bytes) = (cx.server(), 0);
        for step in steps {
            for key in split_keys(server, step).await {
                if let Err(mut error) = admit_split(cx, &key, &mut allowed_bytes).await {
                    error.0.message.insert_str(0, "the remaining ranges were not split: ");
                    cx.notice(Notice { severity: "WARNING", error });
                    return;
                }
                if let Err(error) = server.config.txn.split_and_keep_at(key.clone()).await {
                    tracing::warn!(%key, %error, "a range was not split");
                }
            }
        }
    })
}

/// `allowed_bytes` is what the session may add to the list of ranges before it measures the list again.
async fn admit_split(cx: &StatementContext, key: &Key, allowed_bytes: &mut usize) -> SqlResult<()> {
    cx.state().cancel.check()?;
    let is_superuser = cx.catalog().is_superuser(cx.state().role().oid);
    let Some(cluster) = cx.server().views().cluster.as_ref().filter(|_| !is_superuser) else { return Ok(()) };
    let bytes = RANGE_BYTES + 2 * key.len();
    if *allowed_bytes < bytes {
        let ranges = cx.guard(cluster.ranges()).await?;
        let bounds = ranges.iter().flat_map(|range| &range.spans).map(|span| span.start.len() + span.end.len());
        let used = ranges.len() * RANGE_BYTES + bounds.sum::<usize>();
        *allowed_bytes = RANGE_LIST_BYTES_MAX.saturating_sub(used).min(UNMEASURED_BYTES_MAX);
    }
    let message = "the cluster has so many ranges that only a superuser may add more";
    *allowed_bytes =
        allowed_bytes.checked_sub(bytes).ok_or_else(|| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))?;
    Ok(())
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
