//! PostgreSQL's addresses of objects: a system catalog, an OID and a column.

use catalog::{Catalog, Deparser, ObjectId, RelationKind, TextSearchKind};
use types::text_search::Template;
use types::{Oid, SqlType};

use crate::attribute::default_oid;
use crate::plpgsql;
use crate::rewrite::{rule_oid, view_of_rule};

/// The OIDs of the system catalogs, as `classid` has them.
pub mod class {
    use types::Oid;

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
    pub const STATISTICS: Oid = Oid(3381);
    pub const COLLATION: Oid = Oid(3456);
    pub const EVENT_TRIGGER: Oid = Oid(3466);
    pub const TEXT_SEARCH_DICTIONARY: Oid = Oid(3600);
    pub const TEXT_SEARCH_CONFIGURATION: Oid = Oid(3602);
    pub const TEXT_SEARCH_TEMPLATE: Oid = Oid(3764);
    pub const SUBSCRIPTION: Oid = Oid(6100);
    pub const PUBLICATION: Oid = Oid(6104);
    pub const PUBLISHED_TABLE: Oid = Oid(6106);
    pub const PUBLISHED_SCHEMA: Oid = Oid(6237);
}

/// PostgreSQL's `ObjectAddress`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub class: Oid,
    pub object: Oid,
    pub column: i32,
}

impl Address {
    pub fn new(class: Oid, object: Oid) -> Address {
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
            ObjectId::EventTrigger(_) => class::EVENT_TRIGGER,
            ObjectId::TextSearch(oid) => match catalog.text_search_kind(oid) {
                Some(TextSearchKind::Configuration) => class::TEXT_SEARCH_CONFIGURATION,
                _ => class::TEXT_SEARCH_DICTIONARY,
            },
            ObjectId::Statistics(_) => class::STATISTICS,
            ObjectId::Subscription(_) => class::SUBSCRIPTION,
            ObjectId::Publication(_) => class::PUBLICATION,
            ObjectId::PublicationMember { publication, member } => {
                let mut tables = catalog.publication_by_oid(publication).into_iter().flat_map(|it| &it.tables);
                if tables.any(|entry| entry.oid == member) { class::PUBLISHED_TABLE } else { class::PUBLISHED_SCHEMA }
            }
        };
        Address::new(class, object.oid())
    }

    /// The entry of `pg_class`, also for a composite type.
    pub fn of_relation(relation: Oid) -> Address {
        Address::new(class::RELATION, relation)
    }

    /// The objects that are separate in PostgreSQL but part of `object` here: row and array types, multiranges, the
    /// relation of a composite type, and the rule of a view.
    pub fn companions(catalog: &Catalog, object: ObjectId) -> Vec<Address> {
        let (mut addresses, mut types) = (Vec::new(), Vec::new());
        let relation = catalog.table(object.oid()).filter(|_| matches!(object, ObjectId::Relation(_)));
        if let Some(relation) = relation {
            addresses.push(Address::of_relation(relation.oid));
            types.extend(relation.row_type());
        } else if let ObjectId::Type(oid) = object {
            types.push(oid);
            types.extend(catalog.user_type(oid).and_then(|ty| ty.multirange()).map(|(multirange, _)| multirange));
        }
        let with_arrays =
            types.into_iter().flat_map(|ty| [Some(ty), SqlType::from(ty).array().map(|it| it.oid)]).flatten();
        addresses.extend(with_arrays.map(|ty| Address::new(class::TYPE, ty)));
        addresses
            .extend(relation.filter(|it| it.query().is_some()).map(|it| Address::new(class::RULE, rule_oid(it.oid))));
        addresses.retain(|address| *address != Address::of(catalog, object));
        addresses
    }

    /// `pg_describe_object`; `None` if there is no such object.
    pub fn describe(self, deparser: Deparser<'_>) -> Option<String> {
        if let Some((_, description)) = plpgsql_members().find(|(member, _)| *member == self) {
            return Some(description);
        }
        let (catalog, oid) = (deparser.catalog, self.object);
        Some(match self.class {
            class::RULE => format!("rule _RETURN on {}", Address::of_relation(view_of_rule(oid)).describe(deparser)?),
            class::CONSTRAINT if let Some(owner) = catalog.implied_not_null(deparser.path.database, oid) => {
                let Some(table) = catalog.table(owner.oid()) else {
                    return Some(format!("constraint {}", catalog.user_type(owner.oid())?.implied_not_null()?.1));
                };
                let name = catalog.not_null_constraints(table).into_iter().find(|it| it.oid == oid)?.name;
                format!("constraint {name} on {}", Address::of_relation(table.oid).describe(deparser)?)
            }
            class::ROLE => format!("role {}", catalog.role_by_oid(oid)?.name),
            class::DATABASE => format!("database {}", catalog.database_by_oid(oid)?.name),
            class::TYPE => format!("type {}", deparser.registered_name(SqlType::REGTYPE, oid)?),
            class::TEXT_SEARCH_TEMPLATE => {
                format!("text search template {}", Template::ALL.into_iter().find(|it| it.oid() == oid)?.name())
            }
            _ => deparser.try_describe(self.locate(catalog, deparser.path.database)?)?,
        })
    }

    /// The inverse of [`Address::of`]. The object need not exist.
    pub(super) fn locate(self, catalog: &Catalog, database: Oid) -> Option<ObjectId> {
        let Address { class, object: oid, column } = self;
        Some(match class {
            class::TYPE => ObjectId::Type(oid),
            class::TEXT_SEARCH_CONFIGURATION | class::TEXT_SEARCH_DICTIONARY => ObjectId::TextSearch(oid),
            class::DEFAULT => catalog.relations(database).into_iter().find_map(|table| {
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
        })
    }
}

/// The members of the `plpgsql` extension, with the text of `pg_describe_object`.
pub(super) fn plpgsql_members() -> impl Iterator<Item = (Address, String)> {
    let functions = plpgsql::handlers().map(|handler| {
        let arg = handler.args.first().and_then(|arg| SqlType::from(*arg).entry()).map_or("", |ty| ty.name);
        (Address::new(class::ROUTINE, Oid(handler.id.0)), format!("function {}({arg})", handler.name))
    });
    functions
        .into_iter()
        .chain([(Address::new(class::LANGUAGE, plpgsql::LANGUAGE), format!("language {}", plpgsql::NAME))])
}
