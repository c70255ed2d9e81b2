//! `pg_depend` and `pg_rewrite`.

use expr::{Oid, Row};

use super::VirtualContext;
use super::attribute::{default_oid, has_default};
use super::database::PLPGSQL;
use super::describe::output_names;
use super::row::{Equal, row};
use catalog::builtin::CAIRN;
use catalog::virtual_relations::VirtualRelation;
use catalog::{Catalog, ColumnId, Dependency, Descriptor, RelationKind, Table, TableDescriptor};

/// The catalogs' own OIDs, as `classid` has them.
pub(super) mod class {
    use expr::Oid;

    pub const RELATION: Oid = Oid(1259);
    pub const DATABASE: Oid = Oid(1262);
    pub const ROLE: Oid = Oid(1260);
    pub const CONSTRAINT: Oid = Oid(2606);
    pub const DEFAULT: Oid = Oid(2604);
    pub const RULE: Oid = Oid(2618);
    pub const SCHEMA: Oid = Oid(2615);
    pub const EXTENSION: Oid = Oid(3079);
}

/// `(class, object, sub)`
type Place = (Oid, Oid, i32);

pub(super) fn rows(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let mut out = Edges { relation: equal.relation, rows: Vec::new() };
    for table in cx.own_relations() {
        out.of_relation(cx.catalog, table);
    }
    let may_match = |column: &str, class: Oid| equal.oid(column).is_none_or(|wanted| wanted == class);
    if may_match("classid", class::RULE) && may_match("refclassid", class::CONSTRAINT) {
        for (view, key) in keys_that_views_group_by(cx) {
            out.add((class::RULE, rule_oid(view), 0), (class::CONSTRAINT, key, 0), 'n');
        }
    }
    // `pg_dump` and schema migration tools skip only PostgreSQL's own schemas and the members of extensions. The schema
    // `cairn` is listed as part of the built-in extension, so that they neither dump nor drop it.
    let extension = (class::EXTENSION, PLPGSQL, 0);
    out.add((class::SCHEMA, CAIRN, 0), extension, 'e');
    for view in cx.catalog.relations_in(CAIRN) {
        out.add((class::RELATION, view.oid, 0), extension, 'e');
    }
    out.rows
}

/// Views that select ungrouped columns of a table, each with the primary key that permits it. `pg_dump` must restore
/// the key first. The dependency is not stored: a view has it if its query does not bind without the key.
fn keys_that_views_group_by<'a>(cx: &VirtualContext<'a>) -> Vec<(&'a Table, Oid)> {
    let mut scratch: Option<Catalog> = None;
    let mut found = Vec::new();
    for view in cx.own_relations() {
        let RelationKind::View { definition, depends_on } = &view.kind else { continue };
        if !definition.to_ascii_lowercase().contains("group") {
            continue;
        }
        for table in depends_on.iter().filter(|on| on.column.is_none()).filter_map(|on| cx.catalog.table(on.object)) {
            let Some(key) = table.primary().filter(|index| index.primary).and_then(|index| index.constraint) else {
                continue;
            };
            let mut keyless = TableDescriptor::clone(table);
            keyless.indexes[0].primary = false;
            let catalog = scratch.get_or_insert_with(|| cx.catalog.clone());
            catalog.put_own(Descriptor::Relation(Table::new(keyless)));
            if output_names(catalog, cx.path, definition).is_none() {
                found.push((view, key));
            }
            catalog.put_own(Descriptor::Relation(table.clone()));
        }
    }
    found
}

struct Edges<'a> {
    relation: &'a VirtualRelation,
    rows: Vec<Row>,
}

impl Edges<'_> {
    fn add(&mut self, object: Place, on: Place, kind: char) {
        self.rows.push(row! { self.relation;
            classid: object.0,
            objid: object.1,
            objsubid: object.2,
            refclassid: on.0,
            refobjid: on.1,
            refobjsubid: on.2,
            deptype: kind,
        });
    }

    fn of_relation(&mut self, catalog: &Catalog, table: &Table) {
        let this = (class::RELATION, table.oid, 0);
        self.add(this, (class::SCHEMA, table.schema, 0), 'n');
        match &table.kind {
            RelationKind::Sequence(sequence) => {
                if let Some((owner, column)) = sequence.owned_by
                    && let Some(owner) = catalog.table(owner)
                {
                    let is_identity = owner.column(column).is_some_and(|column| column.identity.is_some());
                    self.add(this, part(owner, column), if is_identity { 'i' } else { 'a' });
                }
            }
            RelationKind::View { depends_on, .. } => {
                let rule = (class::RULE, rule_oid(table), 0);
                self.add(rule, this, 'i');
                for Dependency { object, column } in depends_on {
                    let Some(on) = catalog.table(*object) else { continue };
                    let on = column.map_or((class::RELATION, on.oid, 0), |column| part(on, column));
                    self.add(rule, on, 'n');
                }
            }
            RelationKind::Table { .. } | RelationKind::Virtual => {}
        }
        for column in table.columns.iter().filter(|column| has_default(column)) {
            let default = (class::DEFAULT, default_oid(table, column.attnum), 0);
            self.add(default, part(table, column.id), 'a');
            for sequence in &column.default_uses {
                self.add(default, (class::RELATION, *sequence, 0), 'n');
            }
        }
        self.of_constraints(catalog, table);
    }

    fn of_constraints(&mut self, catalog: &Catalog, table: &Table) {
        for check in &table.checks {
            for column in &check.columns {
                self.add((class::CONSTRAINT, check.oid, 0), part(table, *column), 'a');
            }
        }
        for index in table.named_indexes() {
            let this = (class::RELATION, index.oid, 0);
            let holder = index.constraint.map_or(this, |constraint| (class::CONSTRAINT, constraint, 0));
            if holder != this {
                self.add(this, holder, 'i');
            }
            for column in index.columns.iter().map(|key| key.column).chain(index.include.iter().copied()) {
                self.add(holder, part(table, column), 'a');
            }
        }
        for key in &table.foreign_keys {
            let this = (class::CONSTRAINT, key.oid, 0);
            key.columns.iter().for_each(|column| self.add(this, part(table, *column), 'a'));
            if let Some(target) = catalog.table(key.target) {
                key.target_columns.iter().for_each(|column| self.add(this, part(target, *column), 'n'));
                if let Some(index) = crate::ddl::unique_index_on(target, &key.target_columns) {
                    self.add(this, (class::RELATION, index, 0), 'n');
                }
            }
        }
    }
}

fn part(table: &TableDescriptor, column: ColumnId) -> Place {
    (class::RELATION, table.oid, table.column(column).map_or(0, |column| i32::from(column.attnum)))
}

/// Views have one rule each, without an OID of its own: one is made from the view's.
fn rule_oid(view: &TableDescriptor) -> Oid {
    Oid(0xc000_0000 | (view.oid.0 & 0x3fff_ffff))
}

pub(super) fn rules(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |view: &Table| match &view.kind {
        RelationKind::View { definition, .. } => Some(row! { equal.relation;
            oid: rule_oid(view),
            rulename: "_RETURN",
            ev_class: view.oid,
            ev_type: '1',
            ev_enabled: 'O',
            is_instead: true,
            ev_qual: "<>",
            ev_action: definition,
        }),
        _ => None,
    };
    match equal.oid("ev_class") {
        Some(oid) => cx.catalog.table(oid).and_then(make).into_iter().collect(),
        None => cx.own_relations().into_iter().filter_map(make).collect(),
    }
}
