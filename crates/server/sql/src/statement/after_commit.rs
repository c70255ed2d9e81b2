//! Splits the ranges of new tables and indexes once their transaction has committed. A failure is only logged.

use catalog::{Catalog, Table};
use ddl::AfterCommit;
use env::BoxFuture;
use keyspace::{IndexId, Key, Timestamp, TxnId};
use sqlstate::{SqlError, SqlResult};

use crate::services::Server;

/// Ranges are split further when their load calls for it.
const SHARD_RANGES_PER_NODE: usize = 4;

pub fn run(server: &Server, steps: Vec<AfterCommit>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        for step in steps {
            match step {
                AfterCommit::SplitAt(keys) => split_at(server, keys).await,
                AfterCommit::SplitShards { table, index } => {
                    let ranges = ranges_for_shards(server).await;
                    match shard_split_keys(&table, index, ranges) {
                        Ok(keys) => split_at(server, keys).await,
                        Err(error) => not_split(&table, &error),
                    }
                }
                AfterCommit::SplitRowIds { table, ranges } => {
                    // Ids are made of the oracle's milliseconds: cut where the next few inserts will be.
                    let now_ms = server.config.env.wall_ms();
                    let starts =
                        (1..ranges).map(|number| TxnId(Timestamp::new(now_ms + 15 + 5 * u64::from(number), 0).0));
                    let keys = starts.map(|start| {
                        let format = executor::TableFormat::new(&table, &Catalog::default())?;
                        format.primary().split_keys(&[executor::write::row_id(start, 0)])
                    });
                    match keys.collect::<SqlResult<Vec<_>>>() {
                        Ok(keys) => split_at(server, keys.concat()).await,
                        Err(error) => not_split(&table, &error),
                    }
                }
            }
        }
    })
}

fn not_split(table: &Table, error: &SqlError) {
    tracing::warn!(table = table.name, error = error.0.message, "a table was not split");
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

/// The keys that separate an index from its neighbours and divide its shards evenly among `ranges` ranges.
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

async fn split_at(server: &Server, keys: Vec<Key>) {
    for key in keys {
        if let Err(error) = server.config.txn.split_and_keep_at(key.clone()).await {
            tracing::warn!(%key, %error, "a range was not split");
        }
    }
}
