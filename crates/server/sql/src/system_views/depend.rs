//! `pg_depend`.
//!
//! PostgreSQL has separate objects for a view's rule and a relation's row type. The dependency graph does not, so their
//! rows are derived here.

use catalog::{
    Catalog, Deparser, Dependency, DependencyKind, FIRST_USER_OID, ObjectId, RelationKind, Table, TableDescriptor,
};
use expr::{Oid, Row, SqlType};

use super::VirtualContext;
use super::attribute::default_oid;
use super::plpgsql;
use super::rewrite::{rule_oid, view_of_rule};
use super::row::{Equal, row};

/// The OIDs of the system catalogs, as `classid` has them.
pub(crate) mod class {
    use expr::Oid;

    pub const TYPE: Oid = Oid(1247);
    pub const ROUTINE: Oid = Oid(1255);
    pub const RELATION: Oid = Oid(1259);
    pub const ROLE: Oid = Oid(1260);
    pub const DATABASE: Oid = Oid(1262);
    pub const DEFAULT: Oid = Oid(2604);
    pub const CAST: Oid = Oid(2605);
    pub const CONSTRAINT: Oid = Oid(2606);
    pub const LANGUAGE: Oid = Oid(2612);
    pub const SCHEMA: Oid = Oid(2615);
    pub const OPERATOR_CLASS: Oid = Oid(2616);
    pub const OPERATOR: Oid = Oid(2617);
    pub const RULE: Oid = Oid(2618);
    pub const TRIGGER: Oid = Oid(2620);
    pub const OPERATOR_FAMILY: Oid = Oid(2753);
    pub const EXTENSION: Oid = Oid(3079);
    pub const POLICY: Oid = Oid(3256);
    pub const COLLATION: Oid = Oid(3456);
    pub const SUBSCRIPTION: Oid = Oid(6100);
    pub const PUBLICATION: Oid = Oid(6104);
    pub const PUBLISHED_TABLE: Oid = Oid(6106);
    pub const PUBLISHED_SCHEMA: Oid = Oid(6237);
}

/// PostgreSQL's `ObjectAddress`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Address {
    pub class: Oid,
    pub object: Oid,
    pub column: i32,
}

impl Address {
    pub(super) fn new(class: Oid, object: Oid) -> Address {
        Address { class, object, column: 0 }
    }

    pub fn of(catalog: &Catalog, object: ObjectId) -> Address {
        let attnum =
            |table: Oid, id| catalog.table(table).and_then(|table| table.column(id)).map_or(0, |column| column.attnum);
        let class = match object {
            ObjectId::Column { table, column } => {
                return Address { column: attnum(table, column).into(), ..Address::new(class::RELATION, table) };
            }
            ObjectId::Default { table, column } => {
                return Address::new(class::DEFAULT, default_oid(table, attnum(table, column)));
            }
            ObjectId::Relation(oid) => match catalog.table(oid).filter(|table| table.kind == RelationKind::Composite) {
                Some(composite) => return Address::new(class::TYPE, composite.row_type().unwrap_or_default()),
                None => class::RELATION,
            },
            ObjectId::Index { .. } => class::RELATION,
            ObjectId::Schema(_) => class::SCHEMA,
            ObjectId::Extension(_) => class::EXTENSION,
            ObjectId::Constraint { .. } | ObjectId::DomainConstraint { .. } => class::CONSTRAINT,
            ObjectId::Trigger { .. } => class::TRIGGER,
            ObjectId::Policy { .. } => class::POLICY,
            ObjectId::Type(_) => class::TYPE,
            ObjectId::Routine(_) => class::ROUTINE,
            ObjectId::Operator(_) => class::OPERATOR,
            ObjectId::OperatorClass(_) => class::OPERATOR_CLASS,
            ObjectId::Cast(_) => class::CAST,
            ObjectId::Collation(_) => class::COLLATION,
            ObjectId::Subscription(_) => class::SUBSCRIPTION,
            ObjectId::Publication(_) => class::PUBLICATION,
            ObjectId::PublicationMember { publication, member } => {
                let mut tables = catalog.publication_by_oid(publication).into_iter().flat_map(|it| &it.tables);
                if tables.any(|entry| entry.oid == member) { class::PUBLISHED_TABLE } else { class::PUBLISHED_SCHEMA }
            }
        };
        Address::new(class, object.oid())
    }

    /// `pg_describe_object`; `None` if there is no such object.
    pub fn describe(self, deparser: Deparser<'_>) -> Option<String> {
        let Address { class, object: oid, column } = self;
        if let Some((_, description)) = plpgsql::members().find(|(member, _)| *member == self) {
            return Some(description);
        }
        let catalog = deparser.catalog;
        let object = match class {
            class::RULE => {
                return Some(format!(
                    "rule _RETURN on {}",
                    Address::new(class::RELATION, view_of_rule(oid)).describe(deparser)?
                ));
            }
            class::ROLE => return Some(format!("role {}", catalog.role_by_oid(oid)?.name)),
            class::DATABASE => return Some(format!("database {}", catalog.database_by_oid(oid)?.name)),
            class::TYPE => return Some(format!("type {}", deparser.registered_name(SqlType::REGTYPE, oid)?)),
            class::DEFAULT => catalog.relations(deparser.path.database).into_iter().find_map(|table| {
                let found = table.visible_columns().find(|column| default_oid(table.oid, column.attnum) == oid)?;
                Some(ObjectId::Default { table: table.oid, column: found.id })
            })?,
            class::RELATION if column != 0 => {
                let found = catalog.table(oid)?.visible_columns().find(|found| i32::from(found.attnum) == column)?;
                ObjectId::Column { table: oid, column: found.id }
            }
            class::RELATION if catalog.table(oid).is_some() => ObjectId::Relation(oid),
            class::SCHEMA => ObjectId::Schema(oid),
            class::ROUTINE => ObjectId::Routine(oid),
            class::OPERATOR => ObjectId::Operator(oid),
            class::OPERATOR_CLASS => ObjectId::OperatorClass(oid),
            class::COLLATION => ObjectId::Collation(oid),
            _ => catalog.object(oid).filter(|object| Address::of(catalog, *object).class == class)?,
        };
        deparser.try_describe(object)
    }
}

/// The dependent, the referenced object, and `deptype`.
type Edge = (Address, Address, char);

pub(super) fn rows(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let catalog = cx.catalog;
    let (stored, relations) = candidates(cx, equal);
    let here = stored.into_iter().filter(|edge| catalog.database_of(edge.dependent) == Some(cx.database()));
    let mut edges: Vec<Edge> = here.filter_map(|edge| translate(catalog, edge)).collect();
    edges.extend(relations.into_iter().flat_map(|table| implied_by(table)));
    let user_types = catalog.user_types(cx.database()).into_iter();
    edges.extend(user_types.flat_map(|ty| {
        let multirange = ty.multirange().map(|(oid, _)| oid);
        let of_range = multirange.map(|oid| (Address::new(class::TYPE, oid), Address::new(class::TYPE, ty.oid), 'i'));
        [ty.oid].into_iter().chain(multirange).filter_map(array_edge).chain(of_range)
    }));
    if equal.text("deptype").is_none_or(|kind| kind == "e") && equal.oid("objid").is_none_or(is_built_in) {
        edges.extend(extension_members(cx));
    }
    let make = |(dependent, referenced, kind): Edge| {
        row! { equal.relation;
            classid: dependent.class,
            objid: dependent.object,
            objsubid: dependent.column,
            refclassid: referenced.class,
            refobjid: referenced.object,
            refobjsubid: referenced.column,
            deptype: kind,
        }
    };
    let matches = |column: &str, oid: Oid| equal.oid(column).is_none_or(|wanted| wanted == oid);
    edges
        .into_iter()
        .filter(|edge| matches("objid", edge.0.object) && matches("refobjid", edge.1.object))
        .map(make)
        .collect()
}

/// The edges of the graph and the relations from which the wanted rows can come.
fn candidates<'a>(cx: &VirtualContext<'a>, equal: &Equal<'_>) -> (Vec<Dependency>, Vec<&'a Table>) {
    let catalog = cx.catalog;
    let object =
        |column| equal.oid(column).and_then(|oid| catalog.object(oid).or_else(|| catalog.object(view_of_rule(oid))));
    let relation_of = |object: ObjectId| cx.relations_with(Some(object.descriptor().1));
    match (object("objid"), object("refobjid")) {
        (Some(dependent), _) => {
            let columns =
                relation_of(dependent).into_iter().filter(|table| table.oid == dependent.oid()).flat_map(|table| {
                    table.visible_columns().map(|column| ObjectId::Column { table: table.oid, column: column.id })
                });
            let dependents = [dependent].into_iter().chain(columns);
            (dependents.flat_map(|object| catalog.dependencies_of(object)).collect(), relation_of(dependent))
        }
        (None, Some(ObjectId::Extension(_))) => (Vec::new(), Vec::new()),
        (None, Some(referenced)) => (catalog.dependents(referenced), relation_of(referenced)),
        (None, None) if equal.text("deptype") == Some("e") || equal.oid("objid").is_some_and(is_built_in) => {
            (Vec::new(), Vec::new())
        }
        (None, None) => (catalog.dependencies(), cx.own_relations()),
    }
}

fn is_built_in(oid: Oid) -> bool {
    oid.0 < FIRST_USER_OID
}

fn translate(catalog: &Catalog, edge: Dependency) -> Option<Edge> {
    let Dependency { referenced, dependent, kind } = edge;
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

fn array_edge(element: Oid) -> Option<Edge> {
    Some((Address::new(class::TYPE, SqlType::from(element).array()?.oid), Address::new(class::TYPE, element), 'i'))
}

fn extension_members(cx: &VirtualContext<'_>) -> Vec<Edge> {
    let edge = |member, extension| (member, Address::new(class::EXTENSION, extension), 'e');
    let mut edges: Vec<Edge> = plpgsql::members().map(|(member, _)| edge(member, plpgsql::EXTENSION)).collect();
    for extension in cx.catalog.extensions(cx.database()) {
        for member in ObjectId::members_of(&extension.name) {
            let companion = match member {
                ObjectId::Type(oid) => array_edge(oid).map(|(array, ..)| array),
                ObjectId::OperatorClass(oid) => Some(Address::new(class::OPERATOR_FAMILY, oid)),
                _ => None,
            };
            let addresses = [Address::of(cx.catalog, member)].into_iter().chain(companion);
            edges.extend(addresses.map(|address| edge(address, extension.oid)));
        }
    }
    edges
}
