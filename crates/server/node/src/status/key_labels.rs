//! Keys as table, index and column values, for a reader who may not be allowed to see the values.

use catalog::{Catalog, ColumnId};
use keyspace::{IndexId, Key};
use monitor::{KeyName, KeyNames};
use serde_json::{Value, json};
use types::Oid;

pub struct KeyLabels<'c> {
    catalog: &'c Catalog,
    names: KeyNames<'c>,
    /// `None` sees all values.
    role: Option<Oid>,
}

impl<'c> KeyLabels<'c> {
    pub fn new(catalog: &'c Catalog, role: Option<Oid>) -> KeyLabels<'c> {
        KeyLabels { catalog, names: KeyNames::new(catalog), role }
    }

    pub fn text(&self, key: &Key) -> String {
        self.name(key).to_string()
    }

    pub fn table_name(&self, key: &Key) -> Option<&'c str> {
        self.names.table(key).map(|table| table.name.as_str())
    }

    pub fn is_in_index(&self, key: &Key) -> bool {
        self.names.name(key).index.is_some()
    }

    /// `index` is null for the primary index, and `values` for a key that has none or must not show them.
    pub fn json(&self, key: &Key) -> Value {
        let name = self.name(key);
        let values: Vec<String> = name.values.iter().map(|(column, value)| format!("{column} = {value}")).collect();
        json!({
            "text": name.to_string(),
            "database": name.table.and_then(|table| self.catalog.database_by_oid(table.database)).map(|it| &it.name),
            "table_id": name.table.map(|table| table.oid.0),
            "table": name.table.map(|table| &table.name),
            "index": name.index.filter(|index| index.id != IndexId::PRIMARY).map(|index| &index.name),
            "values": (!values.is_empty()).then(|| values.join(", ")),
        })
    }

    fn name(&self, key: &Key) -> KeyName<'c> {
        let mut name = self.names.name(key);
        if let (Some(role), Some(table)) = (self.role, name.table) {
            let columns: Vec<ColumnId> = table.visible_columns().map(|column| column.id).collect();
            if !self.catalog.principal(table.database, role).may_see_values(table, &columns) {
                name.values.clear();
            }
        }
        name
    }
}
