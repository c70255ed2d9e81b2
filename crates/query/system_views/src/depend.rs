//! `pg_depend`.
//!
//! PostgreSQL has separate objects for a view's rule and a relation's row type. The dependency graph does not, so their
//! rows are derived here.

use catalog::{
    CastConversion, Catalog, Dependency, DependencyKind, Descriptor, FIRST_USER_OID, ObjectId, RelationKind, Table,
    TableDescriptor,
};
use types::{Oid, Row, SqlType};

use crate::address::{Address, class};
use crate::rewrite::{rule_oid, view_of_rule};
use crate::row::row;
use crate::selection::Selection;
use crate::{VirtualContext, address, plpgsql};

/// The dependent, the referenced object, and `deptype`.
type Edge = (Address, Address, char);

/// A lookup derives the edges of a descriptor once more. For more objects than this, reading the whole graph costs less.
const LOOKUPS_MAX: usize = 256;

/// The classes of the objects that a relation's descriptor defines, apart from the rule of a view.
const RELATION_PARTS: [Oid; 6] =
    [class::RELATION, class::TYPE, class::DEFAULT, class::CONSTRAINT, class::TRIGGER, class::POLICY];

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let catalog = cx.catalog;
    let mut edges = graph_edges(cx, selection);
    let user_types = catalog.user_types(cx.database()).into_iter();
    edges.extend(user_types.flat_map(|ty| {
        let multirange = ty.multirange().map(|(oid, _)| oid);
        let of_range = multirange.map(|oid| (Address::new(class::TYPE, oid), Address::new(class::TYPE, ty.oid), 'i'));
        let not_null = ty.implied_not_null().filter(|_| cx.is_version_18());
        let of_domain =
            not_null.map(|(oid, _)| (Address::new(class::CONSTRAINT, oid), Address::new(class::TYPE, ty.oid), 'a'));
        [ty.oid].into_iter().chain(multirange).filter_map(array_edge).chain(of_range).chain(of_domain)
    }));
    if selection.admits_letter("deptype", 'e')
        && selection.oids("objid").is_none_or(|oids| oids.iter().any(|oid| is_built_in(*oid)))
    {
        edges.extend(extension_members(cx));
    }
    for extension in catalog.extensions(cx.database()) {
        let this = Address::new(class::EXTENSION, extension.oid);
        edges.extend(extension.members.iter().map(|member| (Address::of(catalog, *member), this, 'e')));
        edges.extend(extension.requires.iter().map(|required| (this, Address::new(class::EXTENSION, *required), 'n')));
    }
    let make = |(dependent, referenced, kind): Edge| {
        row! { selection;
            classid: dependent.class,
            objid: dependent.object,
            objsubid: dependent.column,
            refclassid: referenced.class,
            refobjid: referenced.object,
            refobjsubid: referenced.column,
            deptype: kind,
        }
    };
    let is_selected = |(dependent, referenced, kind): &Edge| {
        selection.admits_oid("classid", dependent.class)
            && selection.admits_oid("objid", dependent.object)
            && selection.admits_oid("refobjid", referenced.object)
            && selection.admits_letter("deptype", *kind)
    };
    edges.into_iter().filter(is_selected).map(make).collect()
}

/// At least the selected edges among those of the dependency graph and those that relations imply.
fn graph_edges(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Edge> {
    let catalog = cx.catalog;
    let objects = |oids: Vec<Oid>| -> Option<Vec<(Oid, ObjectId)>> {
        let derived =
            |oid: Oid| catalog.implied_not_null(cx.database(), oid).or_else(|| catalog.object(view_of_rule(oid)));
        let find = |oid: Oid| Some((oid, catalog.object(oid).or_else(|| derived(oid))?));
        if oids.len() <= LOOKUPS_MAX { oids.into_iter().map(find).collect() } else { None }
    };
    // Built-in objects depend only on extensions.
    let dependents =
        selection.oids("objid").map(|oids| oids.iter().copied().filter(|oid| !is_built_in(*oid)).collect());
    if let Some(dependents) = dependents.and_then(objects) {
        let of = |(oid, object)| edges_from(cx, object).into_iter().filter(move |edge: &Edge| edge.0.object == oid);
        return dependents.into_iter().flat_map(of).collect();
    }
    if let Some(referenced) = selection.oids("refobjid").map(<[Oid]>::to_vec).and_then(objects) {
        let of = |(oid, object)| edges_to(cx, object).into_iter().filter(move |edge: &Edge| edge.1.object == oid);
        return referenced.into_iter().flat_map(of).collect();
    }
    // The graph has no edge to an extension.
    if !"naiP".chars().any(|kind| selection.admits_letter("deptype", kind))
        || selection.oids("refclassid") == Some(&[class::EXTENSION])
    {
        return Vec::new();
    }
    let admits = |class: Oid| selection.admits_oid("classid", class);
    let (wants_parts, wants_rules) = (RELATION_PARTS.into_iter().any(admits), admits(class::RULE));
    let is_wanted = |table: &Table| wants_parts || (wants_rules && table.query().is_some());
    let stored = catalog.dependencies_among(cx.database(), |descriptor| match descriptor {
        Descriptor::Relation(table) => is_wanted(table),
        _ => true,
    });
    let mut relations = catalog.relations(cx.database());
    relations.retain(|table| is_wanted(table));
    listed_edges(cx, stored, &cx.unshadowed(relations))
}

/// At least the edges that start at an object or at its columns.
fn edges_from(cx: &VirtualContext<'_>, dependent: ObjectId) -> Vec<Edge> {
    let relation = cx.own_relation(dependent.descriptor().1);
    let columns = relation.into_iter().filter(|table| table.oid == dependent.oid()).flat_map(|table| {
        table.visible_columns().map(|column| ObjectId::Column { table: table.oid, column: column.id })
    });
    let stored = [dependent].into_iter().chain(columns).flat_map(|object| cx.catalog.dependencies_of(object));
    listed_edges(cx, in_own_database(cx, stored), relation.as_slice())
}

/// At least the edges that lead to an object or to its columns.
fn edges_to(cx: &VirtualContext<'_>, referenced: ObjectId) -> Vec<Edge> {
    match referenced {
        ObjectId::Extension(_) => Vec::new(),
        ObjectId::Cast(_) => listed_edges(cx, cx.catalog.dependencies_in(cx.database()), &[]),
        _ => {
            let relation = cx.own_relation(referenced.descriptor().1);
            let mut edges =
                listed_edges(cx, in_own_database(cx, cx.catalog.dependents(referenced)), relation.as_slice());
            let colocated = relation.into_iter().flat_map(|target| cx.catalog.colocation_declarers(target.oid));
            edges.extend(colocated.filter_map(|table| on_colocation_target(cx.catalog, table)));
            edges
        }
    }
}

fn in_own_database(cx: &VirtualContext<'_>, edges: impl IntoIterator<Item = Dependency>) -> Vec<Dependency> {
    edges.into_iter().filter(|edge| cx.catalog.database_of(edge.dependent) == Some(cx.database())).collect()
}

/// The rows that some edges and relations of this database give.
fn listed_edges(cx: &VirtualContext<'_>, mut stored: Vec<Dependency>, relations: &[&Table]) -> Vec<Edge> {
    let catalog = cx.catalog;
    stored.extend(on_implied_casts(cx, &stored));
    let mut edges: Vec<Edge> = stored.into_iter().filter_map(|edge| translate(catalog, edge)).collect();
    edges.extend(relations.iter().filter_map(|table| on_colocation_target(catalog, table)));
    edges.extend(relations.iter().flat_map(|table| implied_by(table)));
    if cx.is_version_18() {
        edges.extend(relations.iter().flat_map(|table| on_not_null_columns(table)));
    }
    edges
}

/// The edges that make `pg_dump` create a cast to `json` or `text` before the expressions that call its function. Their text
/// may leave the cast to `to_json` or `||`, which apply it only if it exists when the expression is created.
fn on_implied_casts(cx: &VirtualContext<'_>, edges: &[Dependency]) -> Vec<Dependency> {
    let mut implied = Vec::new();
    for cast in cx.catalog.casts(cx.database()) {
        if let CastConversion::Function(function) = cast.conversion
            && [SqlType::JSON.oid, SqlType::TEXT.oid].contains(&cast.to)
        {
            let calls = edges
                .iter()
                .filter(|edge| edge.referenced == ObjectId::Routine(function) && may_precede_casts(edge.dependent));
            implied.extend(calls.map(|edge| Dependency { referenced: ObjectId::Cast(cast.oid), ..*edge }));
        }
    }
    implied
}

/// Whether a dump may define the expression of an object together with the types, which come before the casts.
fn may_precede_casts(object: ObjectId) -> bool {
    matches!(
        object,
        ObjectId::Type(_) | ObjectId::DomainConstraint { .. } | ObjectId::Default { .. } | ObjectId::Constraint { .. }
    )
}

fn is_built_in(oid: Oid) -> bool {
    oid.0 < FIRST_USER_OID || oid.is_extension_type()
}

fn translate(catalog: &Catalog, edge: Dependency) -> Option<Edge> {
    let Dependency { referenced, dependent, kind } = edge;
    // These rows come from the descriptor of the extension.
    if let ObjectId::Extension(_) = referenced {
        return None;
    }
    let table = catalog.table(dependent.descriptor().1);
    let is_type = matches!(referenced, ObjectId::Type(_) | ObjectId::Collation(_));
    let address = match dependent {
        ObjectId::Relation(view)
            if table.and_then(|table| table.query()).is_some_and(|query| query.depends_on.contains(&referenced)) =>
        {
            // PostgreSQL lists a relation as a whole only if the view uses none of its columns.
            let depends_on = &table?.query()?.depends_on;
            if depends_on
                .iter()
                .any(|used| matches!(used, ObjectId::Column { table, .. } if ObjectId::Relation(*table) == referenced))
            {
                return None;
            }
            Address::new(class::RULE, rule_oid(view))
        }
        ObjectId::Column { table: oid, column } if !is_type && table?.column(column)?.generated.is_some() => {
            Address::of(catalog, ObjectId::Default { table: oid, column })
        }
        other => Address::of(catalog, other),
    };
    let is_attachment = matches!(referenced, ObjectId::Index { .. } | ObjectId::Trigger { .. })
        && referenced.descriptor() != dependent.descriptor();
    let letter = match kind {
        DependencyKind::Normal => 'n',
        DependencyKind::Auto => 'a',
        DependencyKind::Internal if is_attachment => 'P',
        DependencyKind::Internal => 'i',
    };
    Some((address, Address::of(catalog, referenced), letter))
}

/// The edges between a relation, its rule and its row type.
fn implied_by(table: &TableDescriptor) -> Vec<Edge> {
    let relation = Address::new(class::RELATION, table.oid);
    let rule = |kind| table.query().map(|_| (Address::new(class::RULE, rule_oid(table.oid)), relation, kind));
    let row_type = table.row_type().map(|oid| match (Address::new(class::TYPE, oid), &table.kind) {
        (ty, RelationKind::Composite) => (relation, ty, 'i'),
        (ty, _) => (ty, relation, 'i'),
    });
    [rule('i'), rule('n'), row_type, table.row_type().and_then(array_edge)].into_iter().flatten().collect()
}

/// The edges from the implied not-null constraints of a table.
fn on_not_null_columns(table: &TableDescriptor) -> impl Iterator<Item = Edge> {
    table.visible_columns().filter_map(move |column| {
        let referenced = Address { column: column.attnum.into(), ..Address::of_relation(table.oid) };
        Some((Address::new(class::CONSTRAINT, table.implied_not_null(column)?), referenced, 'a'))
    })
}

/// The edge that makes `pg_dump` create a table after the one that its `colocate_with` names. It does not restrict DROP.
fn on_colocation_target(catalog: &Catalog, table: &TableDescriptor) -> Option<Edge> {
    let target = catalog.colocation_target(table)?;
    Some((Address::new(class::RELATION, table.oid), Address::new(class::RELATION, target.oid), 'n'))
}

fn array_edge(element: Oid) -> Option<Edge> {
    Some((Address::new(class::TYPE, SqlType::from(element).array()?.oid), Address::new(class::TYPE, element), 'i'))
}

fn extension_members(cx: &VirtualContext<'_>) -> Vec<Edge> {
    let edge = |member, extension| (member, Address::new(class::EXTENSION, extension), 'e');
    let mut edges: Vec<Edge> = address::plpgsql_members().map(|(member, _)| edge(member, plpgsql::EXTENSION)).collect();
    for extension in cx.catalog.extensions(cx.database()) {
        for member in ObjectId::members_of(&extension.name) {
            let companion = match member {
                ObjectId::Type(oid) => array_edge(oid).map(|(array, ..)| array),
                ObjectId::TextSearch(_) => {
                    Some(Address::new(class::TEXT_SEARCH_TEMPLATE, types::text_search::Template::Unaccent.oid()))
                }
                ObjectId::OperatorClass(oid) => Some(Address::new(class::OPERATOR_FAMILY, oid)),
                _ => None,
            };
            let addresses = [Address::of(cx.catalog, member)].into_iter().chain(companion);
            edges.extend(addresses.map(|address| edge(address, extension.oid)));
        }
    }
    edges
}
