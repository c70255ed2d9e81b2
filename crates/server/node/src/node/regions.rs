//! Keeps ready what this node needs in order to run statements without a request: its place among the regions, the latest
//! catalog, ids for speculative transactions, and its replicas of the global tables.

use std::time::Duration;

use catalog::Mark;
use env::{FastPaths, Mono};
use keyspace::{NodeId, SYSTEM_RANGE, Timestamp};
use txn::TxnResult;

use super::Node;

/// How often ids are fetched. They can be used for ten seconds.
const RESTOCK_INTERVAL: Duration = Duration::from_secs(4);

/// The newest ids for speculative transactions.
struct Stock {
    fetched: Mono,
    catalog: Timestamp,
    _protection: txn::ReadProtection,
}

impl Node {
    pub(super) async fn follow_regions(self) {
        let (env, mut stopping) = (&self.0.env, self.0.stopping.subscribe());
        let follow = async {
            let mut stock = None;
            loop {
                env.timeout(env.knobs().node_heartbeat, self.0.sql.locks.tables.until_one_ends()).await;
                if let Err(error) = self.prepare_speculation(&mut stock).await {
                    tracing::debug!(%error, "could not prepare for reads of the node's own replicas");
                }
            }
        };
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            () = follow => {}
        }
    }

    async fn prepare_speculation(&self, stock: &mut Option<Stock>) -> TxnResult<()> {
        let (sql, txn) = (&self.0.sql, &self.0.txn);
        let has_primary_region = sql.settings.primary_region().is_some();
        self.0.store.set_has_far_readers(has_primary_region);
        txn.set_far(has_primary_region && self.is_far_from_oracle());
        let has_global_tables =
            sql.catalogs.newest().is_some_and(|it| it.marked_relations(Mark::Global).next().is_some());
        if !txn.is_far() && !has_global_tables {
            *stock = None;
            return Ok(());
        }
        let catalog = sql.catalogs.current(None, sql.catalog_changes.announcements(&FastPaths::ALWAYS_ON)).await?;
        let now = self.0.env.now();
        let restock = async {
            if stock.as_ref().is_none_or(|it| now.since(it.fetched) >= RESTOCK_INTERVAL || it.catalog != catalog.base())
            {
                *stock = Some(Stock { fetched: now, catalog: catalog.base(), _protection: txn.restock_ids().await? });
            }
            Ok(())
        };
        futures::try_join!(restock, sql.global_tables.catch_up(&catalog, &sql.locks.tables, txn)).map(drop)
    }

    /// The oracle is in the primary region, except while that is lost.
    fn is_far_from_oracle(&self) -> bool {
        let localities = self.0.contact.localities();
        let region = |node: NodeId| localities.iter().find(|(own, _)| *own == node).map(|(_, it)| it.region());
        let oracle = self.0.store.leader_view(SYSTEM_RANGE).and_then(|view| view.leader);
        oracle.and_then(region).is_some_and(|theirs| Some(theirs) != region(self.0.place.node))
    }
}
