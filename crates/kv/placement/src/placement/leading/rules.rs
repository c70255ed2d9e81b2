//! The placement rules of tables and the settings for regions, as the system range stores them. A new leader starts from these,
//! until it has read the catalog.

use keyspace::{Constraints, PlacementRules, Span};
use rpc::KvResult;
use rpc::codec::{self, Wire};

use super::{Leading, Shared, State, corrupt};
use crate::SystemRange;
use crate::replicas::Regions;

const RULES: &str = "rules";
/// The spans among the rules whose tables are global. They are apart, so that the previous release can read the rest.
const GLOBAL_SPANS: &str = "global-spans";
/// Each of these is a list of at most one element.
const PRIMARY_REGION: &str = "primary-region";
const NEAREST_REGION: &str = "nearest-region";
const SURVIVES_REGION: &str = "survives-region";

/// The count of voters, the constraints and the leader preference.
type StoredRules = (Option<u32>, (Constraints, Constraints));

fn load_list<T: Wire>(range: &dyn SystemRange, metadata: &str) -> KvResult<Vec<T>> {
    Ok(range.metadata(metadata)?.map(codec::decode_record).transpose().map_err(corrupt)?.unwrap_or_default())
}

pub(super) fn load_rules(range: &dyn SystemRange) -> KvResult<Vec<(Span, PlacementRules)>> {
    let global: Vec<Span> = load_list(range, GLOBAL_SPANS)?;
    let rules = |(span, (replicas, (constraints, leader_preference))): (Span, StoredRules)| {
        let is_global = global.binary_search_by(|it| it.start.cmp(&span.start)).is_ok();
        (span, PlacementRules { replicas, constraints, leader_preference, is_global })
    };
    Ok(load_list(range, RULES)?.into_iter().map(rules).collect())
}

pub(super) fn load_regions(range: &dyn SystemRange) -> KvResult<Regions> {
    Ok(Regions {
        primary: load_list(range, PRIMARY_REGION)?.pop(),
        survives_region: load_list(range, SURVIVES_REGION)?.pop().unwrap_or(false),
        nearest: load_list(range, NEAREST_REGION)?.pop(),
    })
}

fn stored_rules(state: &State) -> Vec<(Span, StoredRules)> {
    let stored = |(span, it): (Span, PlacementRules)| (span, (it.replicas, (it.constraints, it.leader_preference)));
    state.rules.iter().cloned().map(stored).collect()
}

fn global_spans(state: &State) -> Vec<Span> {
    state.rules.iter().filter(|(_, rules)| rules.is_global).map(|(span, _)| span.clone()).collect()
}

impl Leading {
    /// Replaces all placement rules.
    pub async fn govern(&self, shared: &Shared, rules: Vec<(Span, PlacementRules)>) -> KvResult<()> {
        if std::mem::replace(&mut self.state.lock().rules, rules.clone()) != rules {
            shared.update.notify_one();
        }
        self.keep(shared, GLOBAL_SPANS, global_spans).await?;
        self.keep(shared, RULES, stored_rules).await
    }

    pub fn regions(&self) -> Regions {
        self.state.lock().regions.clone()
    }

    pub async fn set_regions(&self, shared: &Shared, regions: Regions) -> KvResult<()> {
        self.state.lock().regions = regions;
        shared.update.notify_one();
        self.keep(shared, PRIMARY_REGION, |state| Vec::from_iter(state.regions.primary.clone())).await?;
        self.keep(shared, NEAREST_REGION, |state| Vec::from_iter(state.regions.nearest.clone())).await?;
        self.keep(shared, SURVIVES_REGION, |state| Vec::from_iter(state.regions.survives_region.then_some(true))).await
    }
}
