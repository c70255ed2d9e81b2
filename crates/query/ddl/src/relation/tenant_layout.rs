//! Where a member stores its rows and the entries of each index (docs/internals/decisions/0153-tenants.md).
//!
//! An index keeps its buckets for as long as it keeps its entries. So a later foreign key takes effect only when the table is
//! empty, or when the tenants are declared again.

use catalog::{Buckets, Catalog, IndexColumn, IndexDescriptor, IndexMethod, TableDescriptor, Tenancy};
use keyspace::IndexId;
use planner::plan::write::scalar_lead;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::tenant_members::{Declaration, declared_key, may_be_home, names_bucket};
use crate::Editor;

/// What decides the keys of a table, besides its definition.
#[derive(Default, PartialEq)]
struct Layout {
    /// The key of the [home storage](IndexDescriptor::is_home_storage), if the table has one.
    storage: Option<(Vec<IndexColumn>, Buckets)>,
    /// The named indexes that have buckets.
    indexes: Vec<(Oid, Buckets)>,
}

impl Layout {
    fn of(table: &TableDescriptor) -> Layout {
        let storage = table.primary().filter(|primary| primary.is_home_storage());
        Layout {
            storage: storage.and_then(|storage| Some((storage.columns.clone(), storage.buckets?))),
            indexes: table.named_indexes().filter_map(|index| Some((index.oid, index.buckets?))).collect(),
        }
    }

    fn wanted(table: &TableDescriptor, is_member: &dyn Fn(Oid) -> bool) -> Layout {
        let (Some(tenancy), Some(key)) = (&table.tenancy, declared_key(table)) else { return Layout::default() };
        let is_home = |part: &IndexColumn| part.column == tenancy.home && part.collation.is_none();
        let rest = key.columns.iter().copied().filter(|part| part.column != tenancy.home);
        let columns = [IndexColumn::new(tenancy.home)].into_iter().chain(rest).collect();
        let buckets = |index: &IndexDescriptor| Some((index.oid, buckets_of(table, index, is_member)?));
        Layout {
            storage: (!is_home(&key.columns[0])).then(|| (columns, at_home(tenancy))),
            indexes: table.named_indexes().filter_map(buckets).collect(),
        }
    }
}

fn at_home(tenancy: &Tenancy) -> Buckets {
    Buckets { column: tenancy.home, count: tenancy.buckets, has_directory: false }
}

/// The buckets that an index of the table gets when it is built.
pub fn buckets_of(
    table: &TableDescriptor,
    index: &IndexDescriptor,
    is_member: &dyn Fn(Oid) -> bool,
) -> Option<Buckets> {
    let tenancy = table.tenancy.as_ref().filter(|_| index.shards.is_none() && !index.deferrable)?;
    if !matches!(index.method, IndexMethod::BTree | IndexMethod::Hash) || !index.exclusion.is_empty() {
        let begins_with_home = match index.first_equal_part() {
            Some(part) => *part == IndexColumn::new(tenancy.home),
            None => scalar_lead(table, index) == Some(tenancy.home),
        };
        return begins_with_home.then(|| at_home(tenancy));
    }
    let is_plain = |part: &&IndexColumn| part.collation.is_none() && names_bucket(table, part.column);
    let has_home = index.columns.iter().filter(is_plain).any(|part| part.column == tenancy.home);
    let Some(first) = index.columns.first().filter(is_plain).map(|part| part.column).filter(|it| *it != tenancy.home)
    else {
        return has_home.then(|| at_home(tenancy));
    };
    let mut keys = table.foreign_keys.iter();
    let is_reference = keys.any(|key| key.columns == [first] && (key.target == table.oid || is_member(key.target)));
    let is_generated = index.columns.len() == 1 && table.column(first).is_some_and(|column| column.default.is_some());
    let by_value = Buckets { column: first, ..at_home(tenancy) };
    match index.unique {
        _ if index.primary => Some(by_value),
        // The key of a unique entry must follow from its values.
        true if !has_home => (is_reference || is_generated).then_some(by_value),
        _ => (has_home || is_reference).then_some(Buckets { has_directory: is_reference, ..at_home(tenancy) }),
    }
}

pub fn is_member(catalog: &Catalog, table: Oid) -> bool {
    catalog.table(table).is_some_and(|table| table.tenancy.is_some())
}

fn may_stay(table: &TableDescriptor, tenancy: &Tenancy) -> bool {
    declared_key(table).is_some() && may_be_home(table, tenancy.home) && table.parents().next().is_none()
}

/// Whether the table's layout still fits its columns and its primary key.
pub fn is_valid(table: &TableDescriptor) -> bool {
    let layout = Layout::of(table);
    let (Some(tenancy), Some(key)) = (&table.tenancy, declared_key(table)) else {
        return table.tenancy.is_none() && layout == Layout::default();
    };
    let fits = |index: &IndexDescriptor| {
        let is_readable = |buckets: Buckets| {
            names_bucket(table, buckets.column)
                && (!buckets.has_directory || names_bucket(table, index.columns[0].column))
        };
        index.buckets.is_none_or(|buckets| is_readable(buckets) && !index.deferrable)
    };
    may_stay(table, tenancy)
        && layout.storage == Layout::wanted(table, &|_| false).storage
        && (layout.storage.is_some() || key.id == IndexId::PRIMARY && key.buckets == Some(at_home(tenancy)))
        && table.indexes.iter().all(fits)
}

/// Gives the table the layout of its tenancy. Returns true if that differs, so that the rows need new storage.
pub fn arrange(table: &mut TableDescriptor, is_member: &dyn Fn(Oid) -> bool) -> bool {
    let wanted = Layout::wanted(table, is_member);
    if wanted == Layout::of(table) {
        return false;
    }
    table.indexes.retain(|index| !index.is_home_storage());
    for index in &mut table.indexes {
        index.buckets = wanted.indexes.iter().find(|(oid, _)| *oid == index.oid).map(|(_, buckets)| *buckets);
    }
    let key = declared_key(table).and_then(|key| table.indexes.iter().position(|index| index.oid == key.oid));
    match (wanted.storage, key) {
        (Some((columns, buckets)), Some(key)) => {
            if table.indexes[key].id == IndexId::PRIMARY {
                // No entry of the old storage is kept, so any id will do that the table's other indexes lack.
                let mut ids = (IndexId::PRIMARY.0 + 1..).map(IndexId);
                let id = ids.find(|id| table.index(*id).is_none()).expect("a table has few indexes");
                (table.indexes[key].id, table.next_index) = (id, table.next_index.max(IndexId(id.0 + 1)));
            }
            let storage = IndexDescriptor::new(IndexId::PRIMARY, Oid(0), "", columns);
            table.indexes.insert(0, IndexDescriptor { unique: true, buckets: Some(buckets), ..storage });
        }
        (_, Some(key)) => {
            let key = table.indexes.remove(key);
            table.indexes.insert(0, IndexDescriptor { id: IndexId::PRIMARY, ..key });
        }
        (_, None) if table.index(IndexId::PRIMARY).is_none() => table.add_row_id(),
        (_, None) => {}
    }
    true
}

/// Brings the layout of a new or altered table in line with its definition. An empty table may become a member, and a member may
/// cease to be one. Returns true if the rows need new storage.
pub fn follow_definition(editor: &Editor<'_>, table: &mut TableDescriptor, is_empty: bool) -> SqlResult<bool> {
    let catalog = &editor.catalog;
    if table.parents().any(|parent| is_member(catalog, parent)) {
        return Err(SqlError::not_supported("inheritance from a table that is stored by tenant")
            .with_hint("Call cairn.reset_tenant_table() first, and declare the tenants again afterwards."));
    }
    if !is_empty && is_valid(table) {
        return Ok(false);
    }
    let member = |oid| catalog.table(oid).and_then(|it| Some((&**it, it.tenancy.as_ref()?)));
    let declaration = Declaration::of(catalog, table.database).filter(|_| is_empty && !table.is_tenant_table());
    let found = declaration.and_then(|declaration| declaration.tenancy_of(table, member));
    let (was_member, earlier) = (table.tenancy.is_some(), table.tenancy.take());
    table.tenancy = found.or(earlier.filter(|tenancy| may_stay(table, tenancy)));
    if was_member && table.tenancy.is_none() {
        let message = format!("table \"{}\" is no longer stored by tenant", table.name);
        editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, message);
    }
    Ok(arrange(table, &|oid| is_member(catalog, oid)))
}
