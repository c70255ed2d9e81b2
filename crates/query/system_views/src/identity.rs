//! The names of an object that depend on no search path: `pg_identify_object` and `pg_identify_object_as_address`.

use catalog::builtin::PG_CATALOG;
use catalog::quote::quote_ident;
use catalog::{Catalog, Deparser, ObjectId, OperatorClass, SearchPath};
use functions::FunctionKind;
use types::text_search::Template;
use types::{Collation, FunctionId, Oid, SqlType, operators};

use crate::address::{Address, class};
use crate::rewrite::view_of_rule;
use crate::{fixed, plpgsql};

/// The types that the SQL standard spells with keywords, which take no schema.
const STANDARD_TYPES: &str =
    "bit bool bpchar float4 float8 int2 int4 int8 interval numeric time timetz timestamp timestamptz varbit varchar";

#[derive(Default)]
pub struct Identity {
    /// For example `table column`.
    pub kind: String,
    /// The schema, if the object's system catalog has a column for one.
    pub schema: Option<String>,
    /// The name, if it identifies the object together with the schema. A column has that of its relation.
    pub name: Option<String>,
    /// The qualified and quoted form.
    pub text: String,
    /// With `args`, the input of `pg_get_object_address`.
    pub names: Vec<String>,
    pub args: Vec<String>,
}

impl Identity {
    /// `None` if the database has no such object.
    pub fn at(catalog: &Catalog, database: Oid, address: Address) -> Option<Identity> {
        let (namer, oid) = (Namer { catalog, database }, address.object);
        Some(match address.class {
            class::ROLE => global("role", &catalog.role_by_oid(oid)?.name),
            class::DATABASE => global("database", &catalog.database_by_oid(oid)?.name),
            class::LANGUAGE => global("language", fixed::language_oids().find(|(known, _)| *known == oid)?.1),
            class::EXTENSION if oid == plpgsql::EXTENSION => global("extension", plpgsql::NAME),
            class::RULE => Identity { schema: None, ..namer.part("rule", view_of_rule(oid), "_RETURN")? },
            class::TEXT_SEARCH_TEMPLATE => {
                let template = Template::ALL.into_iter().find(|template| template.oid() == oid)?;
                namer.in_schema("text search template", namer.built_in_schema(template.extension())?, template.name())
            }
            _ => namer.object(address.locate(catalog, database)?)?,
        })
    }

    /// The identity at [`Address::of`].
    pub fn of(catalog: &Catalog, database: Oid, object: ObjectId) -> Option<Identity> {
        match object {
            ObjectId::Relation(_) => Identity::at(catalog, database, Address::of(catalog, object)),
            _ => Namer { catalog, database }.object(object),
        }
    }
}

fn global(kind: &str, name: &str) -> Identity {
    let (kind, names) = (kind.to_owned(), vec![name.to_owned()]);
    Identity { kind, name: Some(name.to_owned()), text: quote_ident(name), names, ..Identity::default() }
}

#[derive(Clone, Copy)]
struct Namer<'a> {
    catalog: &'a Catalog,
    database: Oid,
}

impl Namer<'_> {
    fn object(self, object: ObjectId) -> Option<Identity> {
        let catalog = self.catalog;
        if catalog.database_of(object).is_some_and(|database| ![self.database, Oid(0)].contains(&database)) {
            return None;
        }
        Some(match object {
            ObjectId::Schema(oid) => global("schema", &self.schema_name(catalog.schema_by_oid(oid)?.oid)),
            ObjectId::Extension(oid) => global("extension", &catalog.extension_by_oid(oid)?.name),
            ObjectId::EventTrigger(oid) => global("event trigger", &catalog.event_trigger_by_oid(oid)?.name),
            ObjectId::Publication(oid) => global("publication", &catalog.publication_by_oid(oid)?.name),
            ObjectId::Subscription(oid) => global("subscription", &catalog.subscription_by_oid(oid)?.name),
            ObjectId::Relation(oid) => self.relation(oid)?,
            ObjectId::Column { table, column } => self.column(table, catalog.table(table)?.column_name(column))?,
            ObjectId::Default { table, column } => {
                let Identity { text, names, .. } = self.object(ObjectId::Column { table, column })?;
                Identity { kind: "default value".to_owned(), text: format!("for {text}"), names, ..Identity::default() }
            }
            ObjectId::Index { index, .. } => {
                catalog.index(index).map(|(table, it)| self.in_schema("index", table.schema, &it.name))?
            }
            ObjectId::Constraint { table, constraint } => {
                self.part("table constraint", table, catalog.table(table)?.constraint_name(constraint)?)?
            }
            ObjectId::Trigger { table, trigger } => {
                Identity { schema: None, ..self.part("trigger", table, &catalog.trigger(trigger)?.1.name)? }
            }
            ObjectId::Policy { table, policy } => {
                Identity { schema: None, ..self.part("policy", table, &catalog.policy(policy)?.1.name)? }
            }
            ObjectId::Type(oid) => self.ty(oid)?,
            ObjectId::DomainConstraint { domain, constraint } => {
                let (domain, name) = (self.ty(domain)?, &catalog.domain_constraint(constraint)?.1.name);
                let text = format!("{} on {}", quote_ident(name), domain.text);
                Identity { kind: "domain constraint".to_owned(), name: None, text, args: vec![name.clone()], ..domain }
            }
            ObjectId::Routine(oid) => self.routine(oid)?,
            ObjectId::Operator(oid) => self.operator(oid)?,
            ObjectId::Cast(oid) => {
                let cast = catalog.cast_by_oid(oid)?;
                let (from, to) = (self.type_name(cast.from)?, self.type_name(cast.to)?);
                let text = format!("({from} AS {to})");
                Identity { kind: "cast".to_owned(), text, names: vec![from], args: vec![to], ..Identity::default() }
            }
            ObjectId::OperatorClass(oid) => self.operator_class(OperatorClass::by_oid(oid)?)?,
            ObjectId::PublicationMember { publication, member } => self.publication_member(publication, member)?,
            ObjectId::Statistics(oid) => {
                catalog.statistics_object(oid).map(|it| self.in_schema("statistics object", it.schema, &it.name))?
            }
            ObjectId::TextSearch(oid) => catalog
                .text_search(self.database, oid)
                .map(|it| self.in_schema(it.kind().name(), it.schema, &it.name))?,
            ObjectId::Collation(oid) => match catalog.collation(oid) {
                Some(collation) => self.in_schema("collation", collation.schema, &collation.name),
                None => self.in_schema("collation", PG_CATALOG, Collation::from_oid(oid).name()?),
            },
        })
    }

    fn schema_name(self, schema: Oid) -> String {
        let is_temporary = self.catalog.temporary_schema() == Some(schema);
        String::from(if is_temporary { "pg_temp" } else { self.catalog.schema_name(schema) })
    }

    fn built_in_schema(self, extension: Option<&str>) -> Option<Oid> {
        self.catalog.builtin_schema(self.database, extension)
    }

    fn in_schema(self, kind: &str, schema: Oid, name: &str) -> Identity {
        let (text, schema) = (self.catalog.qualified_name(schema, name), self.schema_name(schema));
        Identity { text, names: vec![schema.clone(), name.to_owned()], schema: Some(schema), ..global(kind, name) }
    }

    fn relation(self, oid: Oid) -> Option<Identity> {
        self.catalog.table(oid).map(|table| self.in_schema(table.kind_name(), table.schema, &table.name))
    }

    fn column(self, table: Oid, name: &str) -> Option<Identity> {
        let mut identity = self.relation(table)?;
        identity.kind += " column";
        identity.text = format!("{}.{}", identity.text, quote_ident(name));
        identity.names.push(name.to_owned());
        Some(identity)
    }

    fn part(self, kind: &str, table: Oid, name: &str) -> Option<Identity> {
        let mut table = self.relation(table)?;
        table.names.push(name.to_owned());
        Some(Identity {
            kind: kind.to_owned(),
            name: None,
            text: format!("{} on {}", quote_ident(name), table.text),
            ..table
        })
    }

    fn ty(self, oid: Oid) -> Option<Identity> {
        let ((schema, name), text) = (self.catalog.type_identity(self.database, oid)?, self.type_name(oid)?);
        Some(Identity { names: vec![text.clone()], text, ..self.in_schema("type", schema, &name) })
    }

    fn type_name(self, oid: Oid) -> Option<String> {
        let name = Deparser::new(self.catalog, &SearchPath::empty(self.database)).bare_type_name(oid);
        let element = SqlType::from(oid).element().filter(|_| name.ends_with("[]")).map_or(oid, |element| element.oid);
        let (schema, internal) = self.catalog.type_identity(self.database, element)?;
        let is_complete = schema != PG_CATALOG || STANDARD_TYPES.split(' ').any(|standard| standard == internal);
        Some(if is_complete { name } else { format!("pg_catalog.{name}") })
    }

    fn routine(self, oid: Oid) -> Option<Identity> {
        let (kind, schema, name, args) = match self.catalog.routine(oid) {
            Some(routine) => (routine.function_kind(), routine.schema, routine.name.as_str(), routine.signature()),
            None => {
                let entry = functions::by_id(FunctionId(oid.0))?;
                (entry.kind, self.built_in_schema(entry.extension)?, entry.name, entry.args.to_vec())
            }
        };
        let kind = match kind {
            FunctionKind::Aggregate => "aggregate",
            FunctionKind::Procedure => "procedure",
            _ => "function",
        };
        let args: Vec<String> = args.into_iter().map(|ty| self.type_name(ty)).collect::<Option<_>>()?;
        let plain = self.in_schema(kind, schema, name);
        Some(Identity { name: None, text: format!("{}({})", plain.text, args.join(",")), args, ..plain })
    }

    fn operator(self, oid: Oid) -> Option<Identity> {
        let (schema, name, left, right) = match self.catalog.operator(oid) {
            Some(operator) => (operator.schema, operator.name.as_str(), operator.left, operator.right),
            None => {
                let entry = operators::by_oid(oid)?;
                (self.built_in_schema(entry.extension)?, entry.name, entry.left, entry.right)
            }
        };
        let args: Vec<String> = left.into_iter().chain([right]).map(|ty| self.type_name(ty)).collect::<Option<_>>()?;
        let missing = if left.is_none() { "NONE," } else { "" };
        let text = format!("{}.{name}({missing}{})", quote_ident(&self.schema_name(schema)), args.join(","));
        Some(Identity { name: None, text, args, ..self.in_schema("operator", schema, name) })
    }

    fn operator_class(self, class: &OperatorClass) -> Option<Identity> {
        let mut identity = self.in_schema("operator class", self.built_in_schema(class.extension)?, class.name);
        identity.text = format!("{} USING {}", identity.text, class.method.name());
        identity.names.insert(0, class.method.name().to_owned());
        Some(identity)
    }

    fn publication_member(self, publication: Oid, member: Oid) -> Option<Identity> {
        let publication = self.catalog.publication_by_oid(publication)?;
        let (kind, published) = match publication.tables.iter().find(|entry| entry.oid == member) {
            Some(entry) => ("publication relation", ObjectId::Relation(entry.table)),
            None => (
                "publication namespace",
                ObjectId::Schema(publication.schemas.iter().find(|it| it.oid == member)?.schema),
            ),
        };
        let Identity { text, names, .. } = self.object(published)?;
        let (text, args) = (format!("{text} in publication {}", publication.name), vec![publication.name.clone()]);
        Some(Identity { kind: kind.to_owned(), text, names, args, ..Identity::default() })
    }
}
