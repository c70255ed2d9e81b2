//! Checks and stores a value of ALTER SYSTEM.
//!
//! The default of `cairn.survive` is `region` for a primary region that is one of three. It is stored when the primary region is
//! chosen. So it does not change with the nodes, and a cluster without a stored value keeps `zone`.

use std::collections::BTreeSet;

use catalog_store::rows::{setting_key, setting_value};
use env::BoxFuture;
use keyspace::Locality;
use peers::{LocalNode, NodeRow};
use sqlstate::{SqlError, SqlResult};
use txn::{Isolation, LockMode, LockSpec, LockWait, Transaction, TxnOptions};

use super::{CLUSTER_VERSION_MAX, PRIMARY_REGION, SURVIVE, stored_settings};
use crate::resource_groups::STORED_PREFIX;

const LOCK: LockSpec = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
const REGION_HINT: &str = "Start nodes with --locality region=NAME. The view cairn.nodes shows their localities.";
/// The fewest regions of which any one can be lost.
const REGIONS_MIN: usize = 3;

/// Writes the text of a setting in a new transaction, which the caller commits. No text removes its value, and no name
/// removes all but the resource groups and the limit on the cluster version, whose removal cannot be undone.
pub fn write_setting<'a>(
    node: &'a LocalNode,
    name: Option<&'a str>,
    text: Option<&'a str>,
) -> BoxFuture<'a, SqlResult<Transaction>> {
    Box::pin(async move {
        if let Some(region) = text.filter(|text| name == Some(PRIMARY_REGION) && !text.is_empty()) {
            check_region(node, region).await?;
        }
        if name == Some(SURVIVE) && text.is_some_and(|text| text.eq_ignore_ascii_case("region")) {
            check_survivable(node).await?;
        }
        if let Some(limit) =
            text.filter(|_| name == Some(CLUSTER_VERSION_MAX)).and_then(|text| text.parse::<u32>().ok())
        {
            check_version_limit(node, limit)?;
        }
        let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let txn = node.txn.begin(options).await?;
        txn.begin_statement().await?;
        let keys = match name {
            Some(name) => vec![setting_key(name)],
            None => {
                let names = stored_settings(&txn).await?.into_iter().map(|(name, _)| name);
                let removed = names.filter(|name| !name.starts_with(STORED_PREFIX) && name != CLUSTER_VERSION_MAX);
                removed.map(|name| setting_key(&name)).collect()
            }
        };
        let survives_region = implies_surviving_a_region(node, &txn, name, text).await?;
        txn.reads().get_latest(txn.snapshot(), &keys, Some(LOCK)).await?;
        for key in keys {
            txn.writes().put(key, text.map(setting_value), false)?;
        }
        if survives_region {
            txn.writes().put(setting_key(SURVIVE), Some(setting_value("region")), false)?;
        }
        Ok(txn)
    })
}

async fn check_region(node: &LocalNode, region: &str) -> SqlResult<()> {
    if regions(node, |row| row.live).await?.contains(region) {
        return Ok(());
    }
    Err(SqlError::invalid_parameter(format!("no live node is in region \"{region}\"")).with_hint(REGION_HINT))
}

async fn check_survivable(node: &LocalNode) -> SqlResult<()> {
    let count = regions(node, |row| row.live).await?.len();
    if count >= REGIONS_MIN {
        return Ok(());
    }
    let message = format!("surviving a region takes live nodes in three regions, and the cluster has them in {count}");
    Err(SqlError::invalid_parameter(message).with_hint(REGION_HINT))
}

/// Rejects a limit below the active version, which would let the operator believe that a downgrade is still possible.
fn check_version_limit(node: &LocalNode, limit: u32) -> SqlResult<()> {
    let active = node.cluster().and_then(|cluster| cluster.version());
    let Some(active) = active.filter(|active| *active > limit) else { return Ok(()) };
    let message = format!("the cluster version is already {active}, and cannot be lowered");
    Err(SqlError::invalid_parameter(message)
        .with_hint("To return to an earlier release, restore a backup that it has made."))
}

/// True if giving the setting `name` this text, or none, also sets `cairn.survive` to `region`. It must precede the write.
async fn implies_surviving_a_region(
    node: &LocalNode,
    txn: &Transaction,
    name: Option<&str>,
    text: Option<&str>,
) -> SqlResult<bool> {
    let new_region = match (name, text) {
        (Some(PRIMARY_REGION), Some(region)) if !region.is_empty() => Some(setting_value(region)),
        (Some(SURVIVE), None) => None,
        _ => return Ok(false),
    };
    let stored =
        txn.reads().get_latest(txn.snapshot(), &[PRIMARY_REGION, SURVIVE].map(setting_key), Some(LOCK)).await?;
    let (primary, survive) = (&stored[0], &stored[1]);
    let takes_default = match new_region {
        Some(_) => survive.is_none() && *primary != new_region,
        None => primary.as_ref().is_some_and(|primary| *primary != setting_value("")),
    };
    // A region counts while it is down, so that a restart cannot weaken the default.
    let stays = |row: &NodeRow| !matches!(row.state, "leaving" | "decommissioned");
    Ok(takes_default && regions(node, stays).await?.len() >= REGIONS_MIN)
}

/// The regions of the nodes that `counts`.
async fn regions(node: &LocalNode, counts: fn(&NodeRow) -> bool) -> SqlResult<BTreeSet<String>> {
    let nodes = match node.cluster() {
        Some(cluster) => cluster.nodes().await?,
        None => Vec::new(),
    };
    let localities = nodes.into_iter().filter(counts).filter_map(|row| row.locality?.parse().ok());
    Ok(localities.filter_map(|locality: Locality| Some(locality.region()?.to_owned())).collect())
}
