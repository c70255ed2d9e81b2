//! Each node's share of the work, and the indexes whose ascending keys keep it from spreading, as JSON.

use std::collections::BTreeMap;

use keyspace::{IndexId, Key};
use monitor::{KeyNames, sharding_statements};
use peers::Loads;
use serde_json::{Value, json};

use super::login::Viewer;
use crate::Node;

/// A client without a role sees no names.
pub async fn read(node: &Node, viewer: Option<&Viewer>) -> Value {
    let loads = node.loads().await.unwrap_or_default();
    let row = |node: &u64| json!({ "node": node, "share": loads.share_of(*node) });
    let viewer = viewer.filter(|_| !loads.ascending.is_empty());
    json!({
        "nodes": loads.nodes.keys().map(row).collect::<Vec<_>>(),
        "ascending": viewer.map(|viewer| ascending_indexes(viewer, &loads)).unwrap_or_default(),
    })
}

/// One for each index, in the databases to which the role may connect.
fn ascending_indexes(viewer: &Viewer, loads: &Loads) -> Vec<Value> {
    let (catalog, names) = (&*viewer.catalog, KeyNames::new(&viewer.catalog));
    let row = |(range, key): (&u64, &Key)| {
        let name = names.name(key);
        let (table, index) = name.table.zip(name.index)?;
        let row = json!({
            "range": range,
            "database": viewer.databases().find(|database| database.oid == table.database)?.name,
            "table_id": table.oid.0,
            "table": table.name,
            "index": (index.id != IndexId::PRIMARY).then_some(&index.name),
            "statements": sharding_statements(catalog, table, index, loads.nodes.len()),
        });
        Some(((table.oid, index.id), row))
    };
    loads.ascending.iter().filter_map(row).collect::<BTreeMap<_, _>>().into_values().collect()
}
