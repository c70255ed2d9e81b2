//! The relations of `pg_catalog`, `information_schema` and `cairn`: their columns, as descriptors.
//!
//! A relation to which PostgreSQL 18 has added columns has a second *layout*: a descriptor with 18's columns, followed by those
//! that only 15 has. That descriptor has an OID of its own, and so a row type of its own. The binder chooses the layout when it
//! resolves a name. Plans, views and routines then refer to it by OID, so they see the same columns in every session.

use std::sync::{Arc, LazyLock};

use types::{Oid, SqlType};

use crate::Map;
use crate::builtin::{CAIRN, INFORMATION_SCHEMA, PG_CATALOG, ROOT};
use crate::descriptor::{FIRST_USER_OID, RelationKind, StoredQuery, Table, TableDescriptor};
use crate::server_version::ServerVersion;
use crate::tsv::{lines, number};

/// A relation whose rows are computed.
pub struct VirtualRelation {
    pub table: Table,
    /// `pg_class.relkind`: PostgreSQL has a table or a view of this name.
    pub relkind: char,
    pub is_shared: bool,
    /// The first version that has this relation or layout.
    pub since: ServerVersion,
    /// The OID in `pg_class`, which is that of the first layout.
    pub listed_oid: Oid,
    /// The position of the layout of PostgreSQL 18, if this is an earlier one.
    successor: Option<usize>,
}

impl VirtualRelation {
    fn new(table: TableDescriptor, relkind: char, is_shared: bool) -> VirtualRelation {
        let (since, listed_oid) = (ServerVersion::V15, table.oid);
        VirtualRelation { table: Arc::new(table), relkind, is_shared, since, listed_oid, successor: None }
    }

    /// The layout of `version`, unless this one is newer.
    pub fn layout_in(&self, version: ServerVersion) -> &VirtualRelation {
        self.successor.filter(|_| version >= ServerVersion::V18).map_or(self, |at| &RELATIONS.later_layouts[at])
    }
}

/// These are ordinary views over the function of the same name.
const FUNCTION_VIEWS: [&str; 2] = ["pg_timezone_abbrevs", "pg_timezone_names"];

struct Relations {
    all: Vec<VirtualRelation>,
    later_layouts: Vec<VirtualRelation>,
    /// The positions of the later layouts follow those of `all`.
    by_oid: Map<Oid, usize>,
    by_name: Map<Oid, Map<String, usize>>,
}

static RELATIONS: LazyLock<Relations> = LazyLock::new(|| {
    let mut all: Vec<VirtualRelation> = of_postgres()
        .into_iter()
        .chain(views(PG_CATALOG, include_str!("../../data/pg_stat_statements.tsv")))
        .chain(views(CAIRN, include_str!("../../data/cairn.tsv")))
        .collect();
    let later_layouts = add_version_18(&mut all);
    let by_oid = all.iter().chain(&later_layouts).enumerate().map(|(at, relation)| (relation.table.oid, at)).collect();
    let mut by_name: Map<Oid, Map<String, usize>> = Map::default();
    for (at, relation) in all.iter().enumerate() {
        by_name.entry(relation.table.schema).or_default().insert(relation.table.name.clone(), at);
    }
    Relations { all, later_layouts, by_oid, by_name }
});

/// The relations of all versions, each in its first layout. Those of PostgreSQL 15 come first.
pub fn all() -> &'static [VirtualRelation] {
    &RELATIONS.all
}

/// Also finds a later layout.
pub fn by_oid(oid: Oid) -> Option<&'static VirtualRelation> {
    if oid.0 >= FIRST_USER_OID {
        return None;
    }
    let Relations { all, later_layouts, by_oid, .. } = &*RELATIONS;
    let at = *by_oid.get(&oid)?;
    all.get(at).or_else(|| later_layouts.get(at - all.len()))
}

pub fn by_name(schema: Oid, name: &str) -> Option<&'static VirtualRelation> {
    RELATIONS.by_name.get(&schema)?.get(name).map(|at| &RELATIONS.all[*at])
}

fn empty(oid: Oid, schema: Oid, name: &str) -> TableDescriptor {
    let mut table = TableDescriptor::empty(oid, Oid(0), schema, name, RelationKind::Virtual);
    table.owner = ROOT;
    table
}

fn of_postgres() -> Vec<VirtualRelation> {
    let mut columns: Map<u32, Vec<Vec<&str>>> = Map::default();
    // The columns that later versions of PostgreSQL have added come last.
    for line in lines(include_str!("../../data/columns.tsv")).chain(lines(include_str!("../../data/added_columns.tsv")))
    {
        columns.entry(number(line[0])).or_default().push(line);
    }
    let read = |line: Vec<&str>| {
        let oid = number(line[0]);
        let schema = if line[1] == "pg_catalog" { PG_CATALOG } else { INFORMATION_SCHEMA };
        let mut table = empty(Oid(oid), schema, line[2]);
        for column in columns.get(&oid).into_iter().flatten() {
            add_column(&mut table, column);
        }
        if FUNCTION_VIEWS.contains(&line[2]) {
            let query = StoredQuery::new(format!("SELECT * FROM pg_catalog.{}()", line[2]), Vec::new(), Vec::new());
            table.kind = RelationKind::View { query: Arc::new(query) };
        }
        let relkind = if line[3] == "v" { 'v' } else { 'r' };
        VirtualRelation::new(table, relkind, line[4] == "1")
    };
    lines(include_str!("../../data/relations.tsv")).map(read).collect()
}

/// From its third field on, `line` has the name, the type, the type modifier and NOT NULL.
fn add_column(table: &mut TableDescriptor, line: &[&str]) {
    let ty = SqlType::from(Oid(number(line[3]))).with_typmod(number(line[4]));
    table.add_column(line[2], ty).not_null = line[5] == "1";
}

/// Adds the new views of PostgreSQL 18, and returns its layouts of the relations that have changed.
fn add_version_18(all: &mut Vec<VirtualRelation>) -> Vec<VirtualRelation> {
    let columns: Vec<Vec<&str>> = lines(include_str!("../../data/columns_18.tsv")).collect();
    let (since, mut layouts) = (ServerVersion::V18, Vec::new());
    for columns in columns.chunk_by(|a, b| a[0] == b[0]) {
        let mut table = empty(Oid(number(columns[0][0])), PG_CATALOG, columns[0][1]);
        columns.iter().for_each(|column| add_column(&mut table, column));
        let Some(first) = all.iter_mut().find(|it| it.table.schema == PG_CATALOG && it.table.name == table.name) else {
            all.push(VirtualRelation { since, ..VirtualRelation::new(table, 'v', false) });
            continue;
        };
        for column in &first.table.columns {
            if table.column_named(&column.name).is_none() {
                table.add_column(&column.name, column.ty).not_null = column.not_null;
            }
        }
        first.successor = Some(layouts.len());
        let layout = VirtualRelation::new(table, first.relkind, first.is_shared);
        layouts.push(VirtualRelation { since, listed_oid: first.listed_oid, ..layout });
    }
    layouts
}

/// Each line of `data` has the OID and the name of a view, and the name and the type of a column. In `cairn.tsv` the
/// meaning of the column follows, for the manual.
fn views(schema: Oid, data: &'static str) -> Vec<VirtualRelation> {
    let mut tables: Vec<TableDescriptor> = Vec::new();
    for line in lines(data) {
        let oid = Oid(number(line[0]));
        if tables.last().is_none_or(|last| last.oid != oid) {
            tables.push(empty(oid, schema, line[1]));
        }
        let ty = types::by_name(line[3]).unwrap_or_else(|| panic!("{} is not a type", line[3])).oid;
        tables.last_mut().expect("one was pushed").add_column(line[2], ty.into());
    }
    tables.into_iter().map(|table| VirtualRelation::new(table, 'v', false)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relations_are_postgresqls() {
        let class = by_name(PG_CATALOG, "pg_class").unwrap();
        assert_eq!((class.table.oid, class.relkind, class.table.columns.len()), (Oid(1259), 'r', 33));
        assert_eq!(class.table.column_named("relname").map(|c| (c.attnum, c.ty)), Some((2, SqlType::NAME)));
        let columns = by_name(INFORMATION_SCHEMA, "columns").unwrap();
        assert_eq!(columns.table.column_named("is_nullable").map(|c| c.ty), Some(SqlType::VARCHAR.with_typmod(7)));
        assert!(by_name(CAIRN, "nodes").is_some());
        // Views and routines store the OIDs of the later layouts.
        let later = class.layout_in(ServerVersion::V18);
        assert_eq!((later.table.oid, later.listed_oid, later.table.columns.len()), (Oid(15_005), Oid(1259), 34));
        for relation in all().iter().chain(&RELATIONS.later_layouts) {
            assert!(by_oid(relation.table.oid).is_some_and(|found| found.table.name == relation.table.name));
            for column in &relation.table.columns {
                assert!(
                    column.ty.entry().is_some() || column.ty.oid.0 >= 10_000,
                    "{} {}",
                    relation.table.name,
                    column.name
                );
            }
        }
    }
}
