//! Restoring one table, with its partitions, its statistics objects and the sequences that it owns.
//!
//! A partition keeps its schema, unless that no longer exists or the table is restored into another one. The table
//! loses its membership in a partitioned table, a publication or a subscription. A publication of its whole schema or
//! database includes it.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Catalog, Descriptor, DescriptorKind, ObjectId, SchemaDescriptor, StatisticsDescriptor, Table, TableDescriptor,
    builtin,
};
use sqlstate::{SqlError, SqlResult};
use types::{NAME_BYTES_MAX, Oid, SqlType};

use super::lookup::{EARLIER_TIME, source_database};
use super::oids::{Renumbering, mentions};
use super::scope::{TableName, TableScope};
use super::stored_oids::StoredOids;
use super::{Restored, computations, dependencies, namesakes, omissions};

pub(super) fn select(mut oids: Renumbering<'_>, scope: &TableScope) -> SqlResult<Restored> {
    let schema = target_schema(oids.target, &scope.target)?;
    let root = source_table(oids.source, &scope.source)?;
    let mut tables = members(oids.source, root);
    let defaults = [oids.source.default_collation(root.database), oids.target.default_collation(schema.database)];
    let version = oids.target.order_version(schema.database);
    if defaults[0] != defaults[1] || oids.source.order_version(root.database) != version {
        tables.iter().try_for_each(|table| check_independent_of_collation(table, defaults, version))?;
    }
    let rules_of =
        |catalog: &catalog::Catalog, database| catalog.database_by_oid(database).map(|it| it.text_search_rules());
    if rules_of(oids.source, root.database) != rules_of(oids.target, schema.database) {
        tables.iter().try_for_each(check_without_text_search)?;
    }
    let objects = statistics_objects(&oids, &tables, scope, schema.oid);
    let own: BTreeSet<Oid> = tables.iter().map(|table| table.oid).chain(objects.iter().map(Descriptor::oid)).collect();
    let mut links = omissions::links_to(oids.source, &tables[0], &own, oids.target, schema);
    links.extend(omissions::large_objects(&tables[0]));
    links.extend(computations::compare(&oids, root, schema.database)?);
    let homes: Vec<Oid> =
        tables.iter().map(|table| kept_schema(&oids, table, scope, schema.database).unwrap_or(schema.oid)).collect();
    let schemas: BTreeSet<Oid> = homes.iter().copied().collect();
    let omissions = tables.iter_mut().flat_map(|table| detach(table, &own)).chain(links).collect();
    forget_lost_references(&mut tables);
    rename(&mut tables, scope, &|name| schemas.iter().any(|schema| is_taken(oids.target, *schema, name)));
    let members: Vec<Descriptor> = tables.into_iter().map(Descriptor::from).chain(objects).collect();
    renumber(&mut oids, &members, &own, schema.database)?;
    dependencies::check_calls(&oids, &members)?;
    schemas.iter().for_each(|schema| oids.depend_on((DescriptorKind::Schema, *schema)));
    // A value keeps its name, so in a copy beside the original it names the original.
    let mut named = oids.objects();
    named.extend(namesakes::roles(oids.source, oids.target));
    named.extend(namesakes::objects((oids.source, root.database), (oids.target, schema.database)));
    oids.retire_missing(&mut named, namesakes::all_objects(oids.source, root.database));
    let stored_oids = StoredOids::find(&oids, &members, named);
    let (target, widened) = (oids.target, dependencies::widened_row_types(&oids));
    dependencies::refuse_widened_bounds(&oids, &widened)?;
    let mut restored = oids.finish(&members);
    for (position, descriptor) in restored.descriptors.iter_mut().enumerate() {
        if let Descriptor::Relation(table) = descriptor {
            let table = Arc::make_mut(table);
            (table.database, table.schema) = (schema.database, homes[position]);
            if let Some(ty) = widened.iter().find(|ty| !ddl::catch_up_with_fields(target, ty, table)) {
                return Err(computations::changed_keys(&format!("type \"{}\"", ty.name)));
            }
        } else if let Descriptor::Statistics(object) = descriptor {
            let object = Arc::make_mut(object);
            (object.database, object.schema) = (schema.database, schema.oid);
        }
    }
    Ok(Restored { omissions, stored_oids, ..restored })
}

/// The keys and the bound expressions of a table have the collation of its database, and a restore does not compute them again.
fn check_independent_of_collation(
    table: &TableDescriptor,
    [from, to]: [types::Collation; 2],
    version: types::OrderVersion,
) -> SqlResult<()> {
    let has_default = |ty: SqlType| (ty.follows(from) || ty.follows(to)) && ty.collation.is_default() || ty.has_parts();
    let is_affected = |ty: SqlType| from != to && has_default(ty) || ty.collation.in_version(version) != ty.collation;
    check_types(table, is_affected, "another collation")
}

/// Stored lexemes come from the parser and the stemmers of their database, and the queries of another one could miss them.
fn check_without_text_search(table: &TableDescriptor) -> SqlResult<()> {
    const TYPES: [SqlType; 4] = [SqlType::TSVECTOR, SqlType::TSQUERY, SqlType::REGCONFIG, SqlType::REGDICTIONARY];
    check_types(table, |ty| TYPES.contains(&ty.element().unwrap_or(ty).base()), "other rules for text search")
}

/// Fails if a column or a stored expression has a type that the `difference` between two databases affects.
fn check_types(table: &TableDescriptor, is_affected: impl Fn(SqlType) -> bool, difference: &str) -> SqlResult<()> {
    let stored = (table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate)))
        .chain(table.partition_scheme().into_iter().flat_map(|scheme| &scheme.expressions))
        .chain(table.checks.iter().map(|check| &check.condition))
        .chain(table.visible_columns().filter_map(|column| column.generated.as_ref()));
    let mut trees = stored.filter_map(|stored| stored.to_expr().ok());
    if table.visible_columns().any(|column| is_affected(column.ty))
        || trees.any(|tree| tree.any(&mut |node| is_affected(node.ty())))
    {
        let feature = format!("restoring table \"{}\" into a database with {difference}", table.name);
        return Err(SqlError::not_supported(feature)
            .with_hint("Restore it into a database with the locale and the COLLATION_VERSION of the original, and copy it with pg_dump."));
    }
    Ok(())
}

/// A partition stays in its own schema, whose privileges may hide it, unless that is gone or the table moves to another.
fn kept_schema(oids: &Renumbering<'_>, table: &TableDescriptor, scope: &TableScope, database: Oid) -> Option<Oid> {
    let namesake = oids.target.schema(database, oids.source.schema_name(table.schema))?;
    (scope.source.schema == scope.target.schema).then_some(namesake.oid)
}

fn source_table<'c>(source: &'c Catalog, name: &TableName) -> SqlResult<&'c Table> {
    let schema = source.schema(source_database(source, &name.database)?.oid, &name.schema);
    let relations = schema.map(|schema| source.relations_in(schema.oid)).unwrap_or_default();
    match relations.into_iter().find(|table| table.name == name.name) {
        Some(table) if table.is_table() => Ok(table),
        Some(_) => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a table"))),
        None => Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("table \"{name}\" does not exist in the backup"))
            .with_hint(EARLIER_TIME)),
    }
}

fn target_schema<'c>(target: &'c Catalog, name: &TableName) -> SqlResult<&'c Arc<SchemaDescriptor>> {
    let missing = |state, kind: &str, name: &str| SqlError::new(state, format!("{kind} \"{name}\" does not exist"));
    let database = target.database(&name.database);
    let database = database.ok_or_else(|| missing(sqlstate::INVALID_CATALOG_NAME, "database", &name.database))?;
    let schema = target.schema(database.oid, &name.schema);
    let schema = schema.ok_or_else(|| missing(sqlstate::INVALID_SCHEMA_NAME, "schema", &name.schema))?;
    if builtin::is_builtin_schema(schema.oid) {
        return Err(SqlError::permission_denied(format!("permission denied to create \"{name}\"")));
    }
    if is_taken(target, schema.oid, &name.name) {
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
            .with_hint("Restore it under a new name, or drop it first."));
    }
    Ok(schema)
}

fn is_taken(catalog: &Catalog, schema: Oid, name: &str) -> bool {
    catalog.name_in(schema, name).is_some() || catalog.type_in(schema, name).is_some()
}

/// The root comes first.
fn members(source: &Catalog, root: &Table) -> Vec<TableDescriptor> {
    let tables = source.partition_tree(root);
    let columns = tables.iter().flat_map(|table| table.columns.iter().map(|column| (table.oid, column.id)));
    let sequences = columns.flat_map(|(table, column)| source.owned_sequences(table, column));
    let partitions = tables.iter().copied().filter(|table| table.oid != root.oid);
    [root].into_iter().chain(partitions).chain(sequences).map(|table| TableDescriptor::clone(table)).collect()
}

/// Removes the links to tables that are not restored. Returns those that the user has to declare again.
fn detach(table: &mut TableDescriptor, own: &BTreeSet<Oid>) -> Vec<String> {
    (table.database, table.schema) = (Oid(0), Oid(0));
    if table.partition_of.take_if(|parent| !own.contains(parent)).is_some() {
        table.own_bound = None;
        table.indexes.iter_mut().for_each(|index| index.parent = None);
        table.checks.iter_mut().for_each(|check| check.inherited = false);
        table.triggers.iter_mut().for_each(|trigger| trigger.parent = None);
        let keys: BTreeSet<Oid> = table.foreign_keys.iter().map(|key| key.oid).collect();
        table.foreign_keys.iter_mut().for_each(|key| key.parent = key.parent.filter(|parent| keys.contains(parent)));
    }
    if !table.inherits.is_empty() {
        table.columns.iter_mut().for_each(|column| column.inherited = false);
        table.checks.iter_mut().for_each(|check| check.inherited = false);
    }
    (table.inherits, table.children, table.had_children) = Default::default();
    let colocation =
        table.colocate_with.take_if(|target| !own.contains(target)).map(|_| "parameter colocate_with".to_owned());
    // The rows that these keys referenced may be gone.
    let is_lost = |key: &&catalog::ForeignKeyDescriptor| !own.contains(&table.declared_key(key).target);
    let lost: Vec<_> = table.foreign_keys.iter().filter(is_lost).cloned().collect();
    table.foreign_keys.retain(|key| !lost.contains(key));
    lost.iter()
        .filter(|key| key.parent.is_none())
        .map(|key| format!("foreign key \"{}\"", key.name))
        .chain(colocation)
        .collect()
}

/// Leaves in `referenced_by` only the restored tables that have kept their foreign key. Partitions lose a key to an ancestor
/// that is not restored, although they are among its targets.
fn forget_lost_references(tables: &mut [TableDescriptor]) {
    let mut references = BTreeSet::new();
    for table in tables.iter() {
        references.extend(table.foreign_keys.iter().map(|key| (table.oid, key.target)));
    }
    for table in tables {
        let target = table.oid;
        table.referenced_by.retain(|child| references.contains(&(*child, target)));
    }
}

/// Gives the root its new name, and its indexes, sequences and partitions free names that begin with it.
fn rename(tables: &mut [TableDescriptor], scope: &TableScope, is_taken: &dyn Fn(&str) -> bool) {
    let new = &scope.target.name;
    let mut chosen = BTreeSet::from([new.clone()]);
    let mut choose = |name: &mut String| *name = free_name(name, scope, &mut chosen, is_taken);
    for (position, table) in tables.iter_mut().enumerate() {
        if position == 0 {
            table.name.clone_from(new);
        } else {
            choose(&mut table.name);
        }
        table.indexes.iter_mut().filter(|index| index.oid != Oid(0)).for_each(|index| choose(&mut index.name));
    }
}

/// The objects on the tables, without a database and a schema, under names that are free in `schema`.
fn statistics_objects(
    oids: &Renumbering<'_>,
    tables: &[TableDescriptor],
    scope: &TableScope,
    schema: Oid,
) -> Vec<Descriptor> {
    let (mut objects, mut chosen) = (Vec::new(), BTreeSet::new());
    for object in tables.iter().flat_map(|table| oids.source.statistics_on(table.oid)) {
        let name =
            free_name(&object.name, scope, &mut chosen, &|name| oids.target.statistics_in(schema, name).is_some());
        objects.push(StatisticsDescriptor { name, database: Oid(0), schema: Oid(0), ..(**object).clone() }.into());
    }
    objects
}

fn free_name(name: &str, scope: &TableScope, chosen: &mut BTreeSet<String>, is_taken: &dyn Fn(&str) -> bool) -> String {
    let (old, new) = (&scope.source.name, &scope.target.name);
    let wanted = name.strip_prefix(old).map_or_else(|| name.to_owned(), |suffix| format!("{new}{suffix}"));
    let mut candidates = (0..).map(|number| numbered(&wanted, number));
    candidates.find(|it| !is_taken(it) && chosen.insert(it.clone())).expect("the numbers do not end")
}

fn numbered(name: &str, number: u32) -> String {
    let suffix = if number == 0 { String::new() } else { number.to_string() };
    format!("{}{suffix}", &name[..name.floor_char_boundary(NAME_BYTES_MAX - suffix.len())])
}

/// The members and their parts get new OIDs. Whatever else they refer to must exist in `database`.
fn renumber(oids: &mut Renumbering<'_>, members: &[Descriptor], own: &BTreeSet<Oid>, database: Oid) -> SqlResult<()> {
    own.iter().for_each(|table| oids.renumber(*table));
    for member in members {
        for oid in mentions(member) {
            let is_foreign = |object: ObjectId| !own.contains(&object.descriptor().1);
            if !oids.is_open(oid) || oids.identify_role(oid) {
                continue;
            }
            match oids.source.object(oid).is_some_and(is_foreign) {
                true => dependencies::identify(oids, oid, database)?,
                false => oids.renumber(oid),
            }
        }
        dependencies::require_extensions(oids, member, database)?;
    }
    oids.require_roles()
}
