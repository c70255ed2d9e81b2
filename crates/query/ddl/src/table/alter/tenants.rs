//! `SET TENANTS` and `SET WITHOUT TENANTS`, which give all tables of a database the layout that follows from its tenant table
//! (docs/internals/decisions/0153-tenants.md).

use std::collections::BTreeMap;

use catalog::{Catalog, Table, TableDescriptor, Tenancy};
use keyspace::cluster_version::V10;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTableAction, Setting};
use types::Oid;

use super::alteration::{Alteration, Scope};
use crate::relation::tenant_layout;
use crate::relation::tenant_members::Declaration;
use crate::{Editor, options};

/// A scan in the order of an index reads the start of each bucket, and a serial key skips twice this many values.
const BUCKETS_DEFAULT: u32 = 251;
const BUCKETS_MAX: i32 = 16_381;

pub fn is_tenant_action(action: &AlterTableAction) -> bool {
    matches!(action, AlterTableAction::SetTenants(_) | AlterTableAction::SetWithoutTenants)
}

/// The tables that a subcommand on `table` changes. There are none if it is invalid.
pub fn changed_tables(catalog: &Catalog, table: &Table, action: &AlterTableAction) -> Vec<Table> {
    let changes = if is_tenant_action(action) { plan(catalog, table, action).unwrap_or_default() } else { Vec::new() };
    changes.into_iter().map(|change| change.original).collect()
}

pub(super) async fn run(editor: &mut Editor<'_>, table: &Table, actions: &[AlterTableAction]) -> SqlResult<()> {
    let [action] = actions else {
        return Err(SqlError::not_supported("a change of the tenants together with other subcommands"));
    };
    if editor.cx.txn.cluster_version() < V10 {
        return Err(SqlError::needs_cluster_version("a tenant table", V10));
    }
    // Two declarations in one database must wait for each other.
    editor.lock((catalog::DescriptorKind::Database, table.database));
    for Change { original, table, needs_storage } in plan(&editor.catalog, table, action)? {
        editor.cx.check_cancellation()?;
        if let Some(rewrite) = &original.rewrite {
            return Err(crate::editor::rewrites::in_use(&original, rewrite.job));
        }
        let alteration = Alteration::begin(editor, original, Scope::Tenants, true).await?;
        Box::pin(alteration.process_rows(editor, table, needs_storage)).await?;
    }
    Ok(())
}

struct Change {
    original: Table,
    table: TableDescriptor,
    needs_storage: bool,
}

/// In the order of the tables' OIDs.
fn plan(catalog: &Catalog, named: &Table, action: &AlterTableAction) -> SqlResult<Vec<Change>> {
    let relations = catalog.relations(named.database);
    let members = match action {
        AlterTableAction::SetTenants(settings) => members(named, &relations, settings)?,
        _ => BTreeMap::new(),
    };
    let change = |original: &Table| {
        let mut table =
            TableDescriptor { tenancy: members.get(&original.oid).cloned(), ..TableDescriptor::clone(original) };
        let needs_storage = tenant_layout::arrange(&mut table, &|oid| members.contains_key(&oid));
        (table != **original).then(|| Change { original: original.clone(), table, needs_storage })
    };
    let concerned = relations.iter().filter(|table| table.tenancy.is_some() || members.contains_key(&table.oid));
    Ok(concerned.filter_map(|table| change(table)).collect())
}

fn members(table: &Table, relations: &[&Table], settings: &[Setting]) -> SqlResult<BTreeMap<Oid, Tenancy>> {
    options::check_distinct(settings)?;
    let (mut tenant_column, mut buckets) = (None, BUCKETS_DEFAULT);
    for setting in settings {
        options::check_no_namespace(setting)?;
        let (name, value) = (setting.name.as_str(), options::value_of(setting));
        let range = (name == "buckets").then_some(options::Values::Integer(2, BUCKETS_MAX));
        if name == "tenant_column" {
            tenant_column = Some(value);
        } else {
            options::check_value(name, &value, range)?;
            buckets =
                value.trim().parse().map_err(|_| options::invalid(format!("invalid count of buckets: {value}")))?;
        }
    }
    if let Some(name) = tenant_column.as_ref().filter(|name| relations.iter().all(|it| it.column_named(name).is_none()))
    {
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("no table has a column \"{name}\"")));
    }
    let declaration = Declaration { table, tenant_column: tenant_column.as_deref(), buckets };
    if declaration.own_tenancy().is_none() {
        return Err(SqlError::not_supported(format!("\"{}\" as the tenant table", table.name)).with_detail(
            "It must be a permanent table without partitions, inheritance or placement rules. Its primary key must be one \
             column of an integer type, uuid or text, without hash shards.",
        ));
    }
    Ok(declaration.members(relations))
}
