//! `pg_identify_object`, `pg_identify_object_as_address` and its inverse, `pg_get_object_address`.

use catalog::ObjectId;
use catalog::quote::quote_ident;
use sqlstate::{SqlError, SqlResult};
use system_views::row::ToDatum;
use system_views::{Address, Identity, address_class as class, view_of_rule};
use types::{ArrayValue, Datum, EvalContext, Oid, SqlType};

use crate::Functions;
use crate::table::{Argument, Entry, Immediate, immediate};

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    immediate!("pg_describe_object", |session; class: Oid, object: Oid, column: i32| {
        session.local_address(Address { class, object, column }).and_then(|it| it.describe(session.deparser()))
    }),
    immediate!("pg_identify_object", |session; class: Oid, object: Oid, column: i32| {
        session.identify_object(Address { class, object, column })
    }),
    immediate!("pg_identify_object_as_address", |session; class: Oid, object: Oid, column: i32| {
        session.identify_as_address(Address { class, object, column })
    }),
    immediate!("pg_get_object_address", |session; kind: &str, names: &ArrayValue, args: &ArrayValue| {
        session.object_address(kind, names, args)
    }),
];

impl Functions {
    fn identify_object(&self, address: Address) -> Datum {
        let quoted = |name: Option<String>| name.map(|name| quote_ident(&name)).to_datum();
        let fields = |it: Identity| [it.kind.to_datum(), quoted(it.schema), quoted(it.name), it.text.to_datum()];
        Datum::tuple(self.identity(address).map(fields).unwrap_or_default())
    }

    fn identify_as_address(&self, address: Address) -> Datum {
        let fields = |it: Identity| [it.kind.to_datum(), it.names.to_datum(), it.args.to_datum()];
        Datum::tuple(self.identity(address).map(fields).unwrap_or_default())
    }

    fn identity(&self, address: Address) -> Option<Identity> {
        Identity::at(&self.catalog, self.state.database.oid, self.local_address(address)?)
    }

    /// `None` for an object of another database. Subscriptions are listed in all databases.
    fn local_address(&self, address: Address) -> Option<Address> {
        match address.class {
            class::SUBSCRIPTION => Some(address),
            class::RULE => self.local(view_of_rule(address.object)).and(Some(address)),
            _ => self.local(address.object).and(Some(address)),
        }
    }

    fn object_address(&self, kind: &str, names: &ArrayValue, args: &ArrayValue) -> SqlResult<Datum> {
        let (names, args) = (texts(names)?, texts(args)?);
        if names.is_empty() {
            return Err(SqlError::invalid_parameter("name list length must be at least 1"));
        }
        let is_of_kind = |address: &Address| self.identity(*address).is_some_and(|identity| identity.kind == kind);
        let (state, problem) = match self.find_address(kind, &names, &args)? {
            Some(it) if is_of_kind(&it) => {
                return Ok(Datum::tuple([it.class.to_datum(), it.object.to_datum(), Datum::Int4(it.column)]));
            }
            Some(_) => (sqlstate::WRONG_OBJECT_TYPE, "is an object of another type"),
            None if kind.ends_with(" column") => (sqlstate::UNDEFINED_COLUMN, "does not exist"),
            None => (sqlstate::UNDEFINED_OBJECT, "does not exist"),
        };
        Err(SqlError::new(state, format!("{kind} \"{}\" {problem}", names.join("."))))
    }

    /// Finds an object by the input function of a `reg*` type, if its kind has one.
    fn find_address(&self, kind: &str, names: &[&str], args: &[&str]) -> SqlResult<Option<Address>> {
        let (name, types) = (dotted(names), args.join(","));
        let (class, ty, input) = match kind {
            "table" | "view" | "materialized view" | "sequence" | "index" | "composite type" => {
                (class::RELATION, SqlType::REGCLASS, name)
            }
            "type" => (class::TYPE, SqlType::REGTYPE, names[0].to_owned()),
            "function" | "procedure" | "aggregate" => {
                (class::ROUTINE, SqlType::REGPROCEDURE, format!("{name}({types})"))
            }
            "operator" if args.len() == 1 => (class::OPERATOR, SqlType::REGOPERATOR, format!("{name}(NONE,{types})")),
            "operator" => (class::OPERATOR, SqlType::REGOPERATOR, format!("{name}({types})")),
            "collation" => (class::COLLATION, SqlType::REGCOLLATION, name),
            "schema" => (class::SCHEMA, SqlType::REGNAMESPACE, name),
            "role" => (class::ROLE, SqlType::REGROLE, name),
            "text search configuration" => (class::TEXT_SEARCH_CONFIGURATION, SqlType::REGCONFIG, name),
            "text search dictionary" => (class::TEXT_SEARCH_DICTIONARY, SqlType::REGDICTIONARY, name),
            "database" => return Ok(Some(Address::new(class::DATABASE, self.database(names[0])?))),
            _ => return self.search_address(kind, names, args),
        };
        Ok(Some(Address::new(class, self.parse_oid(ty, &input)?)))
    }

    /// Finds an object among the dependents of its container, or among all that belong directly to the database.
    fn search_address(&self, kind: &str, names: &[&str], args: &[&str]) -> SqlResult<Option<Address>> {
        let (catalog, database) = (&*self.catalog, self.state.database.oid);
        let (container, last) = names.split_at(names.len() - 1);
        let dependents = |object: ObjectId| -> Vec<Address> {
            catalog.dependents(object).into_iter().map(|edge| Address::of(catalog, edge.dependent)).collect()
        };
        let mut wanted = (last, &args[..0]);
        let candidates: Vec<Address> = match kind {
            _ if kind.ends_with(" column")
                || matches!(kind, "default value" | "table constraint" | "trigger" | "policy" | "rule") =>
            {
                let table = self.parse_oid(SqlType::REGCLASS, &dotted(container))?;
                let column = catalog.table(table).and_then(|it| it.column_named(last[0]));
                let parts = catalog.dependents(ObjectId::Relation(table)).into_iter().map(|edge| edge.dependent);
                let parts = parts.filter(|part| part.descriptor().1 == table);
                let parts = parts.chain(column.map(|column| ObjectId::Column { table, column: column.id }));
                parts
                    .map(|part| Address::of(catalog, part))
                    .chain(Address::companions(catalog, ObjectId::Relation(table)))
                    .collect()
            }
            "cast" => {
                let [from, to] = [names[0], args.first().copied().unwrap_or_default()]
                    .map(|ty| self.parse_oid(SqlType::REGTYPE, ty));
                return Ok(catalog.cast(database, from?, to?).map(|cast| Address::new(class::CAST, cast.oid)));
            }
            "domain constraint" | "publication relation" | "publication namespace" => {
                wanted = (&names[..0], args);
                dependents(match kind {
                    "domain constraint" => ObjectId::Type(self.parse_oid(SqlType::REGTYPE, names[0])?),
                    "publication relation" => ObjectId::Relation(self.parse_oid(SqlType::REGCLASS, &dotted(names))?),
                    _ => ObjectId::Schema(self.schema(names[0])?),
                })
            }
            "language" => system_views::language_oids().map(|(oid, _)| Address::new(class::LANGUAGE, oid)).collect(),
            "extension" | "event trigger" | "publication" | "subscription" | "statistics object" => {
                wanted.0 = names;
                let namesakes = catalog.descriptors().filter(|it| it.names().iter().any(|entry| entry.name == last[0]));
                namesakes.filter_map(|it| catalog.object(it.oid())).map(|object| Address::of(catalog, object)).collect()
            }
            _ => return Err(SqlError::invalid_parameter(format!("unsupported object type \"{kind}\""))),
        };
        let is_wanted = |it: Identity| {
            let names: Vec<&str> = it.names.iter().map(String::as_str).collect();
            it.kind == kind && names.ends_with(wanted.0) && it.args == wanted.1
        };
        Ok(candidates.into_iter().find(|address| self.identity(*address).is_some_and(is_wanted)))
    }

    pub(super) fn parse_oid(&self, ty: SqlType, name: &str) -> SqlResult<Oid> {
        Oid::read(&Datum::parse(name, ty, &EvalContext::new(self.settings.eval(), self))?)
    }
}

fn dotted(names: &[&str]) -> String {
    names.iter().map(|name| quote_ident(name)).collect::<Vec<_>>().join(".")
}

fn texts(array: &ArrayValue) -> SqlResult<Vec<&str>> {
    if array.elements.iter().any(Datum::is_null) {
        return Err(SqlError::invalid_parameter("name or argument lists may not contain nulls"));
    }
    array.elements.iter().map(Argument::read).collect()
}
