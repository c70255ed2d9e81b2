//! Passes the placement rules of tables (`WITH (constraints = 'region=eu')`) from the catalog to the planner. The
//! leader of the system range does it for the whole cluster, and likewise for the settings for regions.
//!
//! `placement` knows no tables and the catalog knows no nodes, so the rules are passed as spans of keys. Ranges are
//! split where a table with rules begins and ends, and a range of several spans splits off those with other
//! rules, so that the same rules apply to all keys of a range.
//!
//! Each table with rules thus takes up to two more ranges, which are not merged until it is dropped. A constrained storage has
//! its rules also before a descriptor lists it, and from its drop until it is cleared.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, Mark};
use catalog_store::unlisted_rules;
use env::Env;
use keyspace::{NodeId, PlacementRules, Span, SpanSet, TableId, Timestamp, catalog_version_key, storage_span};
use membership::Contact;
use placement::{Placement, Regions};
use ranges::Store;
use rpc::range::{AdminRequest, RangeBody};
use timeline::Collector;
use tokio::sync::watch;
use txn::{TxnClient, TxnError, TxnOptions, TxnResult};

use crate::nearest_region::nearest_region;

pub struct TableRules {
    pub env: Env,
    pub store: Store,
    pub txn: TxnClient,
    pub placement: Placement,
    pub sql: Arc<gateway::Server>,
    pub contact: Arc<Contact>,
    pub timeline: Arc<Collector>,
}

/// The term of the leader, with the last changes of the catalog and of the unlisted rules, and the regions that were passed on to it.
type Told = Option<(u64, [Timestamp; 2], Regions)>;

impl TableRules {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let mut told = None;
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                looked = self.look(&mut told) => if let Err(error) = looked {
                    tracing::debug!(%error, "applying table rules failed, and will be retried");
                },
            }
        }
    }

    async fn look(&self, told: &mut Told) -> TxnResult<()> {
        self.env.sleep(self.env.knobs().node_heartbeat).await;
        let term = *self.store.system_term().borrow();
        let Some(term) = term else { return Ok(()) };
        // Reading the local version keys is cheap.
        let newest = |key| self.store.system_key(&key, None).map(|found| found.newest).map_err(TxnError::unavailable);
        let newest = [newest(catalog_version_key())?, newest(unlisted_rules::version_key())?];
        if *told != Some((term, newest, self.regions()?)) {
            // This node's copy of the settings may be older than what the previous leader has stored.
            let loaded = self.sql.settings.load().await;
            loaded.map_err(|error| TxnError::Unavailable { why: error.to_string(), range: None })?;
            let regions = self.regions()?;
            self.placement.set_regions(regions.clone()).await.map_err(TxnError::unavailable)?;
            // One snapshot, because rules pass between the two places.
            let txn = self.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
            let catalog = self.sql.catalogs().at(txn.timestamp(), None).await?;
            let unlisted = unlisted_rules::read(&txn).await?;
            txn.commit().await?;
            self.placement.govern(rules(&catalog, unlisted)).await.map_err(TxnError::unavailable)?;
            *told = Some((term, newest, regions));
        }
        self.cut().await;
        Ok(())
    }

    fn regions(&self) -> TxnResult<Regions> {
        let (primary, survives_region) = (self.sql.settings.primary_region(), self.sql.settings.survives_region());
        let current = self.placement.regions().map_err(TxnError::unavailable)?.nearest;
        let nearest = primary.as_deref().filter(|_| survives_region).and_then(|primary| {
            let round_trips = self.timeline.probes().into_iter().flat_map(|(from, probe)| {
                probe.vitals.round_trips.into_iter().filter_map(move |it| Some((from, NodeId(it.peer), it.micros?)))
            });
            nearest_region(primary, current, &self.contact.localities(), round_trips)
        });
        Ok(Regions { primary, survives_region, nearest })
    }

    async fn cut(&self) {
        for (range, at) in self.placement.missing_splits() {
            match self.txn.split_and_keep_at(at.clone()).await {
                Ok(()) => {
                    let why = "a table with rules of its own begins or ends there".to_owned();
                    self.placement.note(range, format!("split at {at}"), why);
                }
                Err(error) => tracing::debug!(%range, %at, %error, "a range was not split"),
            }
        }
        for (range, spans) in self.placement.mixed_ranges() {
            match self.split_off(&spans).await {
                Ok(()) => {
                    let why = "the spans have other placement rules than the rest".to_owned();
                    self.placement.note(range, format!("split off the spans from {}", spans.start()), why);
                }
                Err(error) => tracing::debug!(%range, %error, "a range was not split"),
            }
        }
    }

    async fn split_off(&self, spans: &SpanSet) -> TxnResult<()> {
        self.txn.split_off(spans.clone()).await?;
        self.txn.ask(spans.start(), RangeBody::Admin(AdminRequest::KeepApart)).await?;
        Ok(())
    }
}

/// The storages that have placement rules, in key order.
fn rules(catalog: &Catalog, unlisted: BTreeMap<TableId, PlacementRules>) -> Vec<(Span, PlacementRules)> {
    let mut rules = unlisted;
    rules.retain(|storage, _| catalog.relation_with_storage(*storage).is_none());
    for table in catalog.marked_relations(Mark::PlacementRules) {
        let storages = table.storage().into_iter().chain(table.next_storage());
        rules.extend(storages.map(|storage| (storage, table.placement_rules())));
    }
    rules.into_iter().map(|(storage, rules)| (storage_span(storage), rules)).collect()
}
