//! The default of `cairn.survive`, which is `region` for a primary region that is one of three.
//!
//! The default is stored when the primary region is chosen. So it does not change with the nodes, and a cluster without a stored
//! value keeps `zone`.

use std::collections::BTreeSet;

use catalog_store::rows::{setting_key, setting_value};
use keyspace::Locality;
use peers::NodeRow;
use sqlstate::SqlResult;
use txn::Transaction;

use super::{LOCK, PRIMARY_REGION, SURVIVE};
use crate::Server;

/// The fewest regions of which any one can be lost.
pub(super) const REGIONS_MIN: usize = 3;

impl Server {
    /// True if giving the setting `name` this text, or none, also sets `cairn.survive` to `region`. It must precede the write.
    pub(super) async fn implies_surviving_a_region(
        &self,
        txn: &Transaction,
        name: Option<&str>,
        text: Option<&str>,
    ) -> SqlResult<bool> {
        let new_region = match (name, text) {
            (Some(PRIMARY_REGION), Some(region)) if !region.is_empty() => Some(setting_value(region)),
            (Some(SURVIVE), None) => None,
            _ => return Ok(false),
        };
        let stored = txn.get_latest(txn.snapshot(), &[PRIMARY_REGION, SURVIVE].map(setting_key), Some(LOCK)).await?;
        let (primary, survive) = (&stored[0], &stored[1]);
        let takes_default = match new_region {
            Some(_) => survive.is_none() && *primary != new_region,
            None => primary.as_ref().is_some_and(|primary| *primary != setting_value("")),
        };
        // A region counts while it is down, so that a restart cannot weaken the default.
        let stays = |node: &NodeRow| !matches!(node.state, "leaving" | "decommissioned");
        Ok(takes_default && self.regions(stays).await?.len() >= REGIONS_MIN)
    }

    /// The regions of the nodes that `counts`.
    pub(super) async fn regions(&self, counts: fn(&NodeRow) -> bool) -> SqlResult<BTreeSet<String>> {
        let nodes = match &self.views().cluster {
            Some(cluster) => cluster.nodes().await?,
            None => Vec::new(),
        };
        let localities = nodes.into_iter().filter(counts).filter_map(|node| node.locality?.parse().ok());
        Ok(localities.filter_map(|locality: Locality| Some(locality.region()?.to_owned())).collect())
    }
}
