//! Admits the writes to a constrained table only once all its replicas are where its rules allow (protocol.md, rule 76).
//!
//! ```text
//!   the commit                                      the leader of the system range (`maintenance/table_rules.rs`)
//!   1. stores the rules, if the storage is new ──►  2. passes them to the planner, and then splits the storage off
//!                                                   3. moves the replicas
//!   4. finds the ranges apart and in place
//!   5. writes
//! ```
//!
//! A range of its own shows that the planner has the rules, and adds no replica elsewhere from then on. So a node looks only once
//! for each version of a table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::{Descriptor, Table};
use catalog_store::{rows, unlisted_rules};
use env::sync::RwLock;
use env::{BoxFuture, Env};
use keyspace::cluster_version::V10;
use keyspace::{Locality, NodeId, PlacementRules, TableId, Timestamp, storage_span};
use placement::{Placement, REPLICAS};
use rpc::cluster::{ClusterReply, ClusterRequest};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use txn::{CatalogWrites, Isolation, PlacementGuard, TxnClient, TxnError, TxnOptions, TxnResult};

/// How long a write waits for replicas to move.
const MOVE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Residency {
    pub env: Env,
    pub node: NodeId,
    pub locality: Locality,
    pub txn: TxnClient,
    pub placement: Placement,
    pub sql: Arc<gateway::Server>,
    /// The storages that were found in place, each with the version of its table's descriptor.
    pub placed: RwLock<BTreeMap<TableId, Timestamp>>,
}

/// The constrained storages that a transaction defines or drops, each with a name for errors.
type OwnRules = BTreeMap<TableId, (String, PlacementRules)>;

impl PlacementGuard for Residency {
    fn is_constrained(&self, storage: TableId) -> bool {
        self.sql.catalogs().table_with_storage(storage).is_some_and(|(table, _)| table.is_constrained())
    }

    fn is_placed(&self, storage: TableId) -> bool {
        self.unverified(storage).is_none()
    }

    fn until_placed(&self, storage: TableId) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let Some((table, version)) = self.unverified(storage) else { return Ok(()) };
            self.await_placement(storage, &table.name, &table.placement_rules()).await?;
            let mut placed = self.placed.write();
            placed.retain(|storage, _| self.is_constrained(*storage));
            placed.insert(storage, version);
            Ok(())
        })
    }

    fn admit<'a>(
        &'a self,
        txn: &'a dyn CatalogWrites,
        written: Vec<TableId>,
    ) -> BoxFuture<'a, TxnResult<Vec<TableId>>> {
        Box::pin(async move {
            let (mut own, mut new, mut constrained) = (own_rules(txn)?, OwnRules::new(), Vec::new());
            for storage in written {
                let own = own.remove(&storage);
                let Some((table, _)) = self.sql.catalogs().table_with_storage(storage) else {
                    new.extend(own.map(|own| (storage, own)));
                    continue;
                };
                // The replicas move only after the commit.
                if own.is_some_and(|(_, own)| own.constraints != table.placement_rules().constraints) {
                    let what =
                        format!("writing to table \"{}\" and setting its constraints in one transaction", table.name);
                    return Err(TxnError::NotSupported { what });
                }
                if table.is_constrained() {
                    self.until_placed(storage).await?;
                    constrained.push(storage);
                }
            }
            if !new.is_empty() {
                self.place_new(txn, &new).await?;
            }
            constrained.extend(new.into_keys());
            Ok(constrained)
        })
    }

    fn await_placement<'a>(
        &'a self,
        storage: TableId,
        name: &'a str,
        rules: &'a PlacementRules,
    ) -> BoxFuture<'a, TxnResult<()>> {
        Box::pin(async move {
            let (deadline, constraints) = (self.env.now() + MOVE_TIMEOUT, &rules.constraints);
            let misplaced = |why: String, is_moving| {
                let what = format!("table \"{name}\" has replicas outside its constraints \"{constraints}\"");
                Err(TxnError::Misplaced { what, why, is_moving })
            };
            loop {
                let localities = self.localities().await?;
                let is_allowed = |replica: &ReplicaDescriptor| {
                    localities.get(&replica.node).is_some_and(|locality| constraints.are_met(locality))
                };
                let Some(range) = self.first_unplaced(storage, is_allowed).await? else { return Ok(()) };
                // A voter leaves only for another one, until there are as many as wanted.
                let wanted = rules.replicas.map_or(REPLICAS, |replicas| replicas as usize).min(REPLICAS);
                let matching = localities.values().filter(|locality| constraints.are_met(locality)).count();
                if matching < wanted && range.replicas.iter().any(|it| it.role == ReplicaRole::Voter && !is_allowed(it))
                {
                    return misplaced(
                        format!("Nodes that meet them: {matching}. Nodes that it needs: {wanted}."),
                        false,
                    );
                }
                if self.env.now() >= deadline {
                    return misplaced(format!("Range {} has not finished moving.", range.id.0), true);
                }
                self.env.sleep(self.env.knobs().node_heartbeat / 2).await;
            }
        })
    }
}

impl Residency {
    /// The constrained table that has this storage, and its version, unless that version was found in place.
    fn unverified(&self, storage: TableId) -> Option<(Table, Timestamp)> {
        let (table, version) = self.sql.catalogs().table_with_storage(storage)?;
        (table.is_constrained() && self.placed.read().get(&storage) != Some(&version)).then_some((table, version))
    }

    /// Places the storages that `txn` has created. If it does not commit, they are dropped like rows that were written ahead.
    async fn place_new(&self, txn: &dyn CatalogWrites, new: &OwnRules) -> TxnResult<()> {
        if self.txn.cluster_version() < V10 {
            let what = format!("filling new storage of a table with constraints below cluster version {V10}");
            return Err(TxnError::NotSupported { what });
        }
        let ahead = self.txn.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() }).await?;
        for (storage, (_, rules)) in new {
            let rows = rows::ahead_rows(*storage, None);
            unlisted_rules::add_new(&ahead, *storage, rules)?;
            ahead.writes().put(rows.note.0, Some(rows.note.1), false)?;
            txn.claim(rows.claim)?;
        }
        ahead.commit().await.map_err(|error| match error {
            // `txn` has not committed, whatever has become of these rows.
            TxnError::OutcomeUnknown { why } => TxnError::Unavailable { why, range: None },
            error => error,
        })?;
        for (storage, (name, rules)) in new {
            self.await_placement(*storage, name, rules).await?;
        }
        Ok(())
    }

    /// The first range of the storage that has other keys too, or a replica that is not allowed.
    async fn first_unplaced(
        &self,
        storage: TableId,
        is_allowed: impl Fn(&ReplicaDescriptor) -> bool,
    ) -> TxnResult<Option<RangeDescriptor>> {
        let span = storage_span(storage);
        let mut at = span.start.clone();
        while at < span.end {
            let range = self.txn.describe(&at).await.map_err(TxnError::unavailable)?;
            if !span.contains_span(&range.spans.hull()) || !range.replicas.iter().all(&is_allowed) {
                return Ok(Some(range));
            }
            at = range.spans.span_at(&at).expect("a range is described by one of its keys").end.clone();
        }
        Ok(None)
    }

    /// The localities of all nodes, from the leader. Those of the last heartbeats may lack a node that has just joined.
    async fn localities(&self) -> TxnResult<BTreeMap<NodeId, Locality>> {
        let report = || ClusterRequest::Locality { node: self.node, locality: self.locality.clone() };
        let ClusterReply::Localities { nodes } =
            self.placement.leader().ask(report).await.map_err(TxnError::unavailable)?
        else {
            return Err(TxnError::Unavailable { why: "unexpected kind of response".into(), range: None });
        };
        let members = self.placement.peers().list().into_iter();
        let mut localities: BTreeMap<_, _> = members.map(|info| (info.node, Locality::default())).collect();
        localities.extend(nodes);
        Ok(localities)
    }
}

/// Reads the transaction's buffered catalog rows, which reflect its rollbacks to savepoints.
fn own_rules(txn: &dyn CatalogWrites) -> TxnResult<OwnRules> {
    let mut own = OwnRules::new();
    for (key, value) in txn.values_in(&unlisted_rules::span())? {
        let (storage, rules) = unlisted_rules::parse(&key, &value)?;
        own.insert(storage, (format!("storage {}", storage.0), rules));
    }
    for (_, value) in txn.values_in(&rows::descriptor_span())? {
        if let Some(Descriptor::Relation(table)) = Descriptor::decode(&value)
            && let Some(storage) = table.storage().filter(|_| table.is_constrained())
        {
            own.insert(storage, (table.name.to_string(), table.placement_rules()));
        }
    }
    Ok(own)
}
