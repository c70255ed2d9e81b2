//! Finds the values of `regclass` and similar types in a database or a table that is restored among objects with other OIDs.
//!
//! They are replaced entry by entry, and no expression is evaluated. That is right as long as the schema uses them only as
//! names. It is not if a hash, an order or the number itself has placed a row or has been stored.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{
    Catalog, ColumnDescriptor, ColumnId, Descriptor, DescriptorKind, IndexColumn, IndexDescriptor, IndexMethod,
    PartitionStrategy, SearchPath, StoredExpr, TableDescriptor,
};
use keyspace::TableId;
use planner::plan::write::inverted_classes;
use sqlstate::SqlError;
use types::keys::KeyForm;
use types::{Collation, Definitions, KeyFormat, OBJECT_OID_MAX, Oid, SqlType};

use super::oids::Renumbering;
use crate::protocol::{KeptOids, KeyPart, OidColumns, OidKey};

/// The functions `oideq` and `oidne`.
const EQUALITIES: [u32; 2] = [184, 185];

#[derive(Default)]
pub(crate) struct StoredOids {
    /// See [`RestorePlan::objects`](crate::protocol::RestorePlan::objects).
    pub objects: BTreeMap<u32, u32>,
    /// By the old storage id.
    pub tables: BTreeMap<TableId, OidColumns>,
    /// Why the values cannot be replaced. None is replaced then, so that foreign keys still hold.
    pub obstacle: Option<String>,
    /// The description of each column, and whether it is an array.
    columns: Vec<(String, bool)>,
    /// The checks that apply instead of `tables` if no value is replaced.
    checks: BTreeMap<TableId, KeptOids>,
    /// Old OIDs fail the restore.
    is_strict: bool,
}

impl StoredOids {
    /// `objects` maps the old OIDs of whatever the rows of `members` may name to the new ones.
    pub(super) fn find(oids: &Renumbering<'_>, members: &[Descriptor], mut objects: BTreeMap<u32, u32>) -> StoredOids {
        let Renumbering { source, is_strict, replaces_plain_oids, .. } = *oids;
        objects.retain(|old, new| *old != *new);
        let finder = Finder {
            source,
            replaces_plain_oids,
            has_text_search: objects.keys().any(|old| source.get(DescriptorKind::TextSearch, Oid(*old)).is_some()),
            has_new_roles: objects.keys().any(|old| source.role_by_oid(Oid(*old)).is_some()),
        };
        let mut found = StoredOids { is_strict, ..StoredOids::default() };
        for member in members {
            if let Descriptor::Relation(table) = member
                && (table.stores_rows() || table.partition_scheme().is_some())
                && let Err(part) = finder.add(table, &mut found)
            {
                found.obstacle = Some(format!("{part} of \"{}\"", table.name));
            }
        }
        found.objects = permutation(objects);
        if found.obstacle.is_some() || found.tables.is_empty() {
            found.keep_values();
        }
        found
    }

    fn keep_values(&mut self) {
        if self.checks.is_empty() {
            self.objects.clear();
        }
        self.tables.clear();
    }

    /// The check of a relation whose rows keep OIDs that may name unrelated objects.
    pub fn kept_in(&self, storage: TableId) -> Option<KeptOids> {
        let check = self.checks.get(&storage).filter(|_| self.tables.is_empty())?.clone();
        Some(KeptOids { obstacle: self.obstacle.clone().unwrap_or(check.obstacle), ..check })
    }

    /// Names the columns that may keep old OIDs, for the result of a restore.
    pub fn omissions(&self) -> Vec<String> {
        let omission = |(column, is_array): &(String, bool)| match self.tables.is_empty() {
            true => Some(format!("new OIDs in {column}")),
            false => (*is_array && !self.is_strict).then(|| format!("new OIDs in any large values of {column}")),
        };
        self.columns.iter().filter_map(omission).collect()
    }
}

pub(crate) fn foreign_oids(place: &str) -> SqlError {
    SqlError::not_supported(format!("replacing the OIDs in {place}"))
        .with_detail("The restored objects get new OIDs, so the old ones would name nothing, or unrelated roles and objects.")
        .with_hint(
            "Restore the whole backup into a new cluster and copy the data with pg_dump. Or restore with --keep-oids, or \
             WITH (keep_oids), and correct the columns that the result names.",
        )
}

/// Extends the mapping to a permutation. A row may hold the OID of a dropped object, and in another cluster a restored object may
/// get that OID. Such a value is mapped to an OID that has become free, so that it still names nothing and distinct keys stay
/// distinct.
fn permutation(mut objects: BTreeMap<u32, u32>) -> BTreeMap<u32, u32> {
    let old: BTreeSet<u32> = objects.keys().copied().collect();
    let new: BTreeSet<u32> = objects.values().copied().collect();
    let pairs = new.difference(&old).copied().zip(old.difference(&new).copied());
    // The higher OID of a collation cannot stand for an object that defines a type.
    objects.extend(pairs.filter(|(taken, free)| *free <= OBJECT_OID_MAX.0 || *taken > OBJECT_OID_MAX.0));
    objects
}

struct Finder<'c> {
    source: &'c Catalog,
    replaces_plain_oids: bool,
    has_text_search: bool,
    has_new_roles: bool,
}

impl Finder<'_> {
    /// Whether the values of the type, or their elements, may name an object that gets a new OID.
    fn is_replaced(&self, ty: SqlType) -> bool {
        match ty.element().unwrap_or(ty).base() {
            SqlType::REGCONFIG | SqlType::REGDICTIONARY => self.has_text_search,
            SqlType::REGROLE => self.has_new_roles,
            SqlType::OID => self.replaces_plain_oids,
            scalar => scalar.is_reg(),
        }
    }

    /// The error names a part of the table that cannot follow the new values.
    fn add(&self, table: &TableDescriptor, found: &mut StoredOids) -> Result<(), String> {
        let path = SearchPath::empty(table.database);
        let definitions = self.source.definitions(&path);
        let is_affected = |it: &&ColumnDescriptor| {
            definitions.any_part(it.ty, &|ty| self.is_replaced(ty)) || it.is_generated_from_table_oid()
        };
        let columns: Vec<_> = table.visible_columns().filter(is_affected).collect();
        for column in columns.iter().filter(|_| table.stores_rows()) {
            let description = format!("column \"{}\" of \"{}\"", column.name, table.name);
            found.columns.push((description, column.ty.element().is_some()));
        }
        if let Some(storage) = table.storage().filter(|_| found.is_strict && !columns.is_empty()) {
            found.checks.insert(storage, self.kept_oids(table, &columns));
        }
        self.check_foreign_keys(table)?;
        if columns.is_empty() {
            return Ok(());
        }
        let nested = columns.iter().copied().find(|column| !self.is_replaced(column.ty));
        let mut stored = table.visible_columns().filter(|column| !column.is_virtual);
        let computed = stored.find(|column| {
            column.is_generated_from_table_oid() || column.generated.iter().any(|it| self.uses_numbers(table, it))
        });
        if let Some(column) = nested.or(computed) {
            return Err(format!("column \"{}\"", column.name));
        }
        if let Some(scheme) = table.partition_scheme() {
            let has_oids = scheme.columns.iter().any(|it| self.is_replaced(table.key_type(it, scheme.expression(it))));
            if has_oids && scheme.strategy != PartitionStrategy::List
                || scheme.expressions.iter().any(|it| self.uses_numbers(table, it))
            {
                return Err("the partition key".to_owned());
            }
        } else if let Some(storage) = table.storage() {
            let mut keys = Vec::new();
            for index in &table.indexes {
                let parts = self.key_parts(table, index).ok_or_else(|| format!("index \"{}\"", index.name))?;
                if !parts.is_empty() {
                    keys.push(OidKey { index: index.id.0, parts });
                }
            }
            let (columns, refused_table) =
                (columns.iter().map(|it| it.id.0).collect(), found.is_strict.then(|| table.name.clone()));
            found.tables.insert(storage, OidColumns { columns, keys, refused_table });
        }
        Ok(())
    }

    /// `columns` are those that hold OIDs.
    fn kept_oids(&self, table: &TableDescriptor, columns: &[&ColumnDescriptor]) -> KeptOids {
        let primary_key = table.primary().and_then(|index| {
            let is_readable = columns.iter().all(|column| {
                column.missing.is_none()
                    && !column.is_generated_from_table_oid()
                    && (self.is_replaced(column.ty) || !index.used_columns().contains(&column.id))
            });
            Some(OidKey { index: index.id.0, parts: self.key_parts(table, index).filter(|_| is_readable)? })
        });
        KeptOids {
            obstacle: format!("\"{}\"", table.name),
            columns: columns.iter().map(|column| column.id.0).collect(),
            primary_key,
        }
    }

    /// A value that is not replaced would lose a partner that is.
    fn check_foreign_keys(&self, table: &TableDescriptor) -> Result<(), String> {
        let is_replaced =
            |table: &TableDescriptor, id: &ColumnId| table.column(*id).is_some_and(|it| self.is_replaced(it.ty));
        for key in &table.foreign_keys {
            let Some(target) = self.source.table(key.target) else { continue };
            let mut pairs = key.columns.iter().zip(&key.target_columns);
            if pairs.any(|(own, other)| is_replaced(table, own) != is_replaced(target, other)) {
                return Err(format!("constraint \"{}\"", key.name));
            }
        }
        Ok(())
    }

    /// Whether an expression converts between OIDs and numbers, other than to test two OIDs for equality.
    fn uses_numbers(&self, table: &TableDescriptor, stored: &StoredExpr) -> bool {
        let Ok(expr) = stored.over_row(table) else { return true };
        let is_number =
            |ty: SqlType| matches!(ty.element().unwrap_or(ty).base(), SqlType::OID | SqlType::INT4 | SqlType::INT8);
        let converts = |a: SqlType, b: SqlType| self.is_replaced(a) && is_number(b);
        let (mut conversions, mut compared) = (0, 0);
        expr.walk(&mut |node| {
            let args = node.children();
            if args.len() == 1 && (converts(args[0].ty(), node.ty()) || converts(node.ty(), args[0].ty())) {
                conversions += 1;
            }
            if node.builtin_function().is_some_and(|function| EQUALITIES.contains(&function.0))
                && args.iter().all(|arg| matches!(arg.children()[..], [inner] if converts(inner.ty(), arg.ty())))
            {
                compared += args.len();
            }
        });
        conversions > compared
    }

    /// The parts of an entry's key up to the last OID, as the executor encodes them. `None` if the index would have to be rebuilt.
    fn key_parts(&self, table: &TableDescriptor, index: &IndexDescriptor) -> Option<Vec<KeyPart>> {
        if index.expressions.iter().chain(&index.predicate).any(|it| self.uses_numbers(table, it)) {
            return None;
        }
        let is_inverted = !inverted_classes(table, index).is_empty();
        let mut parts: Vec<KeyPart> =
            index.columns.iter().map(|part| self.key_part(table, index, part)).collect::<Option<_>>()?;
        if is_inverted {
            if parts.iter().any(|part| part.is_replaced) {
                return None;
            }
            parts = vec![KeyPart { ty: SqlType::BYTEA.oid.0, ..KeyPart::default() }];
        }
        let primary = table.primary()?;
        for part in table.entry_suffix() {
            if is_inverted
                || index.columns.iter().all(|own| own.column != part.column)
                || index.key_format == KeyFormat::Typed && table.merges(index, part)
            {
                parts.push(self.key_part(table, primary, part)?);
            }
        }
        parts.truncate(parts.iter().rposition(|part| part.is_replaced).map_or(0, |last| last + 1));
        let is_ordered = matches!(index.method, IndexMethod::BTree | IndexMethod::Hash) && index.exclusion.is_empty();
        let is_plain = (is_ordered || is_inverted && !index.is_grouped)
            && !index.method.is_vector()
            && index.shard_count().is_none();
        (is_plain || parts.is_empty()).then_some(parts)
    }

    /// `None` for an array of OIDs.
    fn key_part(&self, table: &TableDescriptor, index: &IndexDescriptor, part: &IndexColumn) -> Option<KeyPart> {
        let ty = table.key_type(part, index.expression(part));
        let ty = part.collation.map_or(ty, |oid| ty.with_collation(Collation::from_oid(oid)));
        let is_string = matches!(ty.capabilities().key, Some(KeyForm::Opaque | KeyForm::Enum | KeyForm::Text));
        let is_replaced = self.is_replaced(ty);
        (ty.element().is_none() || !is_replaced).then_some(KeyPart {
            ty: if is_string { SqlType::BYTEA.oid.0 } else { ty.oid.0 },
            descending: part.descending,
            nulls_first: part.nulls_first,
            is_replaced,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oid_of_a_dropped_object_makes_way_for_a_new_one() {
        let expected = BTreeMap::from([(1, 2), (2, 3), (3, 1), (7, 4), (4, 7)]);
        assert_eq!(permutation(BTreeMap::from([(1, 2), (2, 3), (7, 4)])), expected);
    }
}
