//! Warns of placement constraints that no node satisfies. They are not an error, because such a node may join later.

use keyspace::{Constraints, Locality};

use crate::statement::StatementContext;
use catalog::Catalog;
use sqlstate::{Notice, SqlError};

/// Checks the constraints that a statement has set, given the catalog before and after it.
pub async fn warn(cx: &StatementContext, before: &Catalog, after: &Catalog) {
    let set = newly_set(before, after);
    if set.is_empty() {
        return;
    }
    let Some(cluster) = &cx.server().views().cluster else { return };
    let Ok(nodes) = cluster.nodes().await else { return };
    let staying = nodes.iter().filter(|node| !matches!(node.state, "leaving" | "decommissioned"));
    let localities: Vec<Locality> =
        staying.filter_map(|node| node.locality.as_deref().unwrap_or_default().parse().ok()).collect();
    for (table, option, constraints) in set {
        if !localities.iter().any(|locality| constraints.are_met(locality)) {
            let message = format!("no node satisfies {option} \"{constraints}\" of table \"{table}\"");
            let error = SqlError::new(sqlstate::WARNING, message)
                .with_hint("Compare it with the column \"locality\" of cairn.nodes.");
            cx.state().notice(Notice { severity: "WARNING", error });
        }
    }
}

/// Table name, storage parameter and its value.
fn newly_set<'a>(before: &Catalog, after: &'a Catalog) -> Vec<(&'a str, &'static str, Constraints)> {
    let mut set = Vec::new();
    for table in after.relations_changed_since(before).into_iter().filter(|table| !table.is_temporary()) {
        let old = before.table(table.oid).map(|old| old.placement_rules()).unwrap_or_default();
        let new = table.placement_rules();
        for (option, old, new) in [
            ("constraints", old.constraints, new.constraints),
            ("leader_preference", old.leader_preference, new.leader_preference),
        ] {
            if new != old && !new.is_empty() {
                set.push((table.name.as_str(), option, new));
            }
        }
    }
    set
}
