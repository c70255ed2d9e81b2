//! Decides which tables belong to the tenants, and by which of their columns (docs/internals/decisions/0153-tenants.md).

use std::collections::BTreeMap;

use catalog::{Catalog, ColumnId, IndexDescriptor, IndexState, Mark, RelationKind, Table, TableDescriptor, Tenancy};
use keyspace::PlacementRules;
use types::Oid;

/// What the tenant table says of all members.
pub struct Declaration<'t> {
    pub table: &'t TableDescriptor,
    pub tenant_column: Option<&'t str>,
    pub buckets: u32,
}

impl<'t> Declaration<'t> {
    /// The one in force in a database.
    pub fn of(catalog: &'t Catalog, database: Oid) -> Option<Declaration<'t>> {
        let table = catalog.marked_relations(Mark::TenantTable).find(|table| table.database == database)?;
        let tenancy = table.tenancy.as_ref()?;
        Some(Declaration { table, tenant_column: tenancy.tenant_column.as_deref(), buckets: tenancy.buckets })
    }

    /// The tenancy of the tenant table itself. `None` unless it has a primary key of one column that can be a home.
    pub fn own_tenancy(&self) -> Option<Tenancy> {
        let [key] = &declared_key(self.table).filter(|_| may_join(self.table))?.columns[..] else { return None };
        let tenant_column = self.tenant_column.map(str::to_owned);
        may_be_home(self.table, key.column).then(|| Tenancy { tenant_column, ..self.tenancy(key.column, true) })
    }

    /// All members among the relations of its database. Those with a tenant of their own are found first.
    pub fn members(&self, relations: &[&Table]) -> BTreeMap<Oid, Tenancy> {
        let mut members = BTreeMap::from_iter(self.own_tenancy().map(|tenancy| (self.table.oid, tenancy)));
        let mut needs_direct = true;
        loop {
            let member = |oid| Some((&***relations.iter().find(|it| it.oid == oid)?, members.get(&oid)?));
            let others = relations.iter().filter(|table| !members.contains_key(&table.oid));
            let found = others.filter_map(|table| Some((table.oid, self.tenancy_of(table, member)?)));
            let found: Vec<_> = found.filter(|(_, tenancy)| tenancy.is_direct || !needs_direct).collect();
            if found.is_empty() && !std::mem::take(&mut needs_direct) {
                return members;
            }
            members.extend(found);
        }
    }

    /// The tenancy that a table gets. `member` finds another member by its OID.
    pub fn tenancy_of<'m>(
        &self,
        table: &TableDescriptor,
        member: impl Fn(Oid) -> Option<(&'m TableDescriptor, &'m Tenancy)>,
    ) -> Option<Tenancy> {
        if !may_join(table) {
            return None;
        }
        // The column, whether it holds tenants, and whether its foreign key leads straight to the tenant table.
        let mut homes: Vec<(ColumnId, bool, bool)> = Vec::new();
        homes.extend(self.tenant_column.and_then(|name| table.column_named(name)).map(|it| (it.id, true, true)));
        for key in table.foreign_keys.iter().filter(|key| key.target != table.oid) {
            let Some((parent, tenancy)) = member(key.target) else { continue };
            for (own, referenced) in key.columns.iter().zip(&key.target_columns) {
                let is_home = *referenced == tenancy.home;
                if is_home || declared_key(parent).is_some_and(|index| index.columns[0].column == *referenced) {
                    homes.push((*own, is_home && tenancy.is_direct, key.target == self.table.oid));
                }
            }
        }
        homes.retain(|(column, ..)| may_be_home(table, *column));
        let (home, is_direct, _) =
            homes.into_iter().min_by_key(|(_, is_direct, is_straight)| (!is_direct, !is_straight))?;
        Some(self.tenancy(home, is_direct))
    }

    fn tenancy(&self, home: ColumnId, is_direct: bool) -> Tenancy {
        Tenancy { tenant_table: self.table.oid, home, is_direct, buckets: self.buckets, tenant_column: None }
    }
}

/// The primary key, if it is one that can identify stored rows and has no hash shards.
pub fn declared_key(table: &TableDescriptor) -> Option<&IndexDescriptor> {
    table
        .indexes
        .iter()
        .find(|index| index.primary && !index.deferrable && !index.without_overlaps && index.shards.is_none())
}

fn may_join(table: &TableDescriptor) -> bool {
    matches!(table.kind, RelationKind::Table { .. })
        && !table.is_temporary()
        && table.parents().next().is_none()
        && table.children.is_empty()
        && table.placement_rules() == PlacementRules::default()
        && declared_key(table).is_some_and(|key| key.state != IndexState::WriteOnly)
}

pub fn may_be_home(table: &TableDescriptor, column: ColumnId) -> bool {
    names_bucket(table, column) && table.column(column).is_some_and(|column| column.not_null)
}

/// Whether the stored values of a column name buckets.
pub fn names_bucket(table: &TableDescriptor, column: ColumnId) -> bool {
    table.visible_columns().any(|it| it.id == column && !it.is_virtual && types::buckets::supports(it.ty))
}
