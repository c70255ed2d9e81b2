//! The names of objects.

use functions::{ExprDefinitions, Function};
use types::{Collation, Definitions, FunctionId, Oid, SqlType, UserTypeKind, operators};

use super::Deparser;
use crate::descriptor::{ColumnId, ObjectId, OperatorClass, TableDescriptor, TextSearchKind};
use crate::quote::quote_ident;

/// An operator, built in or not.
struct OperatorName<'a> {
    schema: Oid,
    name: &'a str,
    left: Option<Oid>,
    right: Oid,
}

impl<'a> Deparser<'a> {
    pub fn type_name(self, ty: SqlType) -> String {
        self.definitions().format_type(ty.oid, Some(ty.typmod))
    }

    /// The name of a type without a modifier, as in a function's signature.
    pub fn bare_type_name(self, ty: Oid) -> String {
        self.definitions().format_type(ty, None)
    }

    pub fn relation_name(self, table: &TableDescriptor) -> String {
        self.catalog.relation_name(self.path, table.schema, &table.name)
    }

    /// The name of a function, with its schema unless the search path finds it. `None` if it does not exist.
    pub fn function_name(self, function: Oid) -> Option<String> {
        let found = self.definitions().function(FunctionId(function.0))?;
        let name = found.name();
        let schema = self.function_schema(&found).filter(|_| !self.is_function_visible(&found));
        Some(schema.map_or_else(|| quote_ident(name), |schema| self.catalog.qualified_name(schema, name)))
    }

    /// The name that calls the constructor of a user's range or multirange type; `None` for any other type. It is the current
    /// name of the type, because a restored type has no other.
    pub(super) fn constructor_name(self, ty: Oid) -> Option<String> {
        let is_range = matches!(SqlType::from(ty).user_kind(), Some(UserTypeKind::Range | UserTypeKind::Multirange));
        let (schema, name) = is_range.then(|| self.catalog.type_identity(self.path.database, ty)).flatten()?;
        let is_visible = self.catalog.resolve_called_type(self.path, None, &name) == Some(ty)
            && self.catalog.resolve_constructors(self.path, None, &name).first() == Some(&ty);
        Some(if is_visible { quote_ident(&name) } else { self.catalog.qualified_name(schema, &name) })
    }

    /// `None` for a function of an extension that is not created.
    fn function_schema(self, function: &Function) -> Option<Oid> {
        match function {
            Function::BuiltIn(entry) => self.catalog.builtin_schema(self.path.database, entry.extension),
            Function::User(function) => Some(function.schema),
        }
    }

    /// `pg_function_is_visible`.
    pub fn is_function_visible(self, function: &Function) -> bool {
        let candidates = self.definitions().functions(None, function.name());
        candidates.iter().find(|other| other.args() == function.args()).is_some_and(|first| first.id() == function.id())
    }

    /// `name(type,type)`, as `regprocedure` prints it.
    pub fn function_signature(self, function: Oid) -> Option<String> {
        let args = match self.catalog.routine(function) {
            Some(routine) => routine.signature(),
            None => functions::by_id(FunctionId(function.0))?.args.to_vec(),
        };
        let args: Vec<String> = args.into_iter().map(|ty| self.bare_type_name(ty)).collect();
        Some(format!("{}({})", self.function_name(function)?, args.join(",")))
    }

    fn operator(self, oid: Oid) -> Option<OperatorName<'a>> {
        if let Some(entry) = operators::by_oid(oid) {
            let schema = self.catalog.builtin_schema(self.path.database, entry.extension)?;
            return Some(OperatorName { schema, name: entry.name, left: entry.left, right: entry.right });
        }
        let user = self.catalog.operator(oid)?;
        Some(OperatorName { schema: user.schema, name: &user.name, left: user.left, right: user.right })
    }

    /// `pg_operator_is_visible`; `None` if the operator does not exist.
    pub fn is_operator_visible(self, oid: Oid) -> Option<bool> {
        let OperatorName { name, left, right, .. } = self.operator(oid)?;
        let candidates = self.definitions().operators(None, name);
        Some(
            candidates
                .iter()
                .find(|other| (other.left, other.right) == (left, right))
                .is_some_and(|first| first.oid == oid),
        )
    }

    /// An operator as an expression has it: its symbol, or `OPERATOR(schema.symbol)`.
    pub fn operator_symbol(self, oid: Oid) -> Option<String> {
        self.symbol_beside(oid, self.operator(oid)?.name)
    }

    /// Like [`Deparser::operator_symbol`], for the operator `symbol` that has the schema and operand types of `oid`.
    pub(super) fn symbol_beside(self, oid: Oid, symbol: &str) -> Option<String> {
        let schema = quote_ident(self.catalog.schema_name(self.operator(oid)?.schema));
        Some(if self.is_operator_visible(oid)? { symbol.to_owned() } else { format!("OPERATOR({schema}.{symbol})") })
    }

    fn operator_name(self, oid: Oid) -> Option<String> {
        let OperatorName { schema, name, .. } = self.operator(oid)?;
        let schema = quote_ident(self.catalog.schema_name(schema));
        Some(if self.is_operator_visible(oid)? { name.to_owned() } else { format!("{schema}.{name}") })
    }

    fn operator_signature(self, oid: Oid) -> Option<String> {
        let OperatorName { left, right, .. } = self.operator(oid)?;
        let left = left.map_or_else(|| "NONE".to_owned(), |left| self.bare_type_name(left));
        Some(format!("{}({left},{})", self.operator_name(oid)?, self.bare_type_name(right)))
    }

    pub fn collation_name(self, oid: Oid) -> Option<String> {
        let Some(collation) = self.catalog.collation(oid) else {
            let name = Collation::from_oid(oid).name()?;
            let is_visible = self.catalog.collation_oid(self.path, None, name) == Some(Collation::from_oid(oid).oid());
            return Some(format!("{}{}", if is_visible { "" } else { "pg_catalog." }, quote_ident(name)));
        };
        let is_visible = self.catalog.collation_oid(self.path, None, &collation.name) == Some(oid);
        Some(if is_visible {
            quote_ident(&collation.name)
        } else {
            self.catalog.qualified_name(collation.schema, &collation.name)
        })
    }

    fn text_search_name(self, oid: Oid) -> Option<String> {
        let object = self.catalog.text_search(self.path.database, oid)?;
        Some(match self.catalog.is_text_search_visible(self.path, &object) {
            true => quote_ident(&object.name),
            false => self.catalog.qualified_name(object.schema, &object.name),
        })
    }

    pub fn operator_class_name(self, class: &OperatorClass) -> String {
        let schema = self.catalog.builtin_schema(self.path.database, class.extension);
        match schema.filter(|schema| !self.path.schemas.contains(schema)) {
            Some(schema) => self.catalog.qualified_name(schema, class.name),
            None => quote_ident(class.name),
        }
    }

    /// The text form of an OID as a value of a `reg*` type. `None` if the catalog has no such object.
    pub fn registered_name(self, kind: SqlType, oid: Oid) -> Option<String> {
        let catalog = self.catalog;
        match kind.base() {
            SqlType::REGCLASS => match catalog.table(oid) {
                Some(table) => Some(self.relation_name(table)),
                None => {
                    catalog.index(oid).map(|(table, index)| catalog.relation_name(self.path, table.schema, &index.name))
                }
            },
            SqlType::REGTYPE => catalog.type_identity(self.path.database, oid).map(|_| self.bare_type_name(oid)),
            SqlType::REGPROC => {
                let function = self.definitions().function(FunctionId(oid.0))?;
                let is_unique = matches!(&self.definitions().functions(None, function.name())[..], [only] if only.id() == function.id());
                let schema = self.function_schema(&function)?;
                Some(if is_unique {
                    quote_ident(function.name())
                } else {
                    catalog.qualified_name(schema, function.name())
                })
            }
            SqlType::REGPROCEDURE => self.function_signature(oid),
            SqlType::REGOPER => {
                let OperatorName { schema, name, .. } = self.operator(oid)?;
                let is_unique = matches!(&self.definitions().operators(None, name)[..], [only] if only.oid == oid);
                Some(if is_unique {
                    name.to_owned()
                } else {
                    format!("{}.{name}", quote_ident(catalog.schema_name(schema)))
                })
            }
            SqlType::REGOPERATOR => self.operator_signature(oid),
            SqlType::REGCONFIG | SqlType::REGDICTIONARY => self
                .text_search_name(oid)
                .filter(|_| catalog.text_search_kind(oid) == TextSearchKind::of_type(kind.base())),
            SqlType::REGCOLLATION => self.collation_name(oid),
            SqlType::REGNAMESPACE => catalog.schema_by_oid(oid).map(|schema| quote_ident(&schema.name)),
            SqlType::REGROLE => catalog.role_by_oid(oid).map(|role| quote_ident(&role.name)),
            _ => None,
        }
    }

    /// An object as PostgreSQL's messages name it (`pg_describe_object`).
    pub fn describe(self, object: ObjectId) -> String {
        self.try_describe(object).unwrap_or_else(|| format!("object {}", object.oid()))
    }

    /// `None` if the object does not exist.
    pub fn try_describe(self, object: ObjectId) -> Option<String> {
        let catalog = self.catalog;
        let relation =
            |oid: Oid| catalog.table(oid).map(|table| format!("{} {}", table.kind_name(), self.relation_name(table)));
        let column = |table: Oid, id: ColumnId| {
            Some(format!("column {} of {}", catalog.table(table)?.column(id)?.name, relation(table)?))
        };
        Some(match object {
            ObjectId::Schema(oid) => format!("schema {}", catalog.schema_by_oid(oid)?.name),
            ObjectId::Extension(oid) => format!("extension {}", catalog.extension_by_oid(oid)?.name),
            ObjectId::Relation(oid) => relation(oid)?,
            ObjectId::Column { table, column: id } => column(table, id)?,
            ObjectId::Default { table, column: id } => format!("default value for {}", column(table, id)?),
            ObjectId::Index { index, .. } => format!("index {}", self.registered_name(SqlType::REGCLASS, index)?),
            ObjectId::Constraint { table, constraint } => {
                format!("constraint {} on {}", catalog.table(table)?.constraint_name(constraint)?, relation(table)?)
            }
            ObjectId::Trigger { table, trigger } => {
                format!("trigger {} on {}", catalog.trigger(trigger)?.1.name, relation(table)?)
            }
            ObjectId::Policy { table, policy } => {
                format!("policy {} on {}", catalog.policy(policy)?.1.name, relation(table)?)
            }
            ObjectId::Type(oid) => format!("type {}", self.bare_type_name(oid)),
            ObjectId::DomainConstraint { constraint, .. } => {
                format!("constraint {}", catalog.domain_constraint(constraint)?.1.name)
            }
            ObjectId::Routine(oid) => format!("function {}", self.function_signature(oid)?),
            ObjectId::Operator(oid) => format!("operator {}", self.operator_signature(oid)?),
            ObjectId::Cast(oid) => {
                let cast = catalog.cast_by_oid(oid)?;
                format!("cast from {} to {}", self.bare_type_name(cast.from), self.bare_type_name(cast.to))
            }
            ObjectId::OperatorClass(oid) => {
                let class = OperatorClass::by_oid(oid)?;
                format!("operator class {} for access method {}", self.operator_class_name(class), class.method.name())
            }
            ObjectId::EventTrigger(oid) => format!("event trigger {}", catalog.event_trigger_by_oid(oid)?.name),
            ObjectId::TextSearch(oid) => {
                format!("{} {}", catalog.text_search_kind(oid)?.name(), self.text_search_name(oid)?)
            }
            ObjectId::Collation(oid) => format!("collation {}", self.collation_name(oid)?),
            ObjectId::Statistics(oid) => format!("statistics object {}", self.statistics_name(oid)?),
            ObjectId::Publication(oid) => format!("publication {}", catalog.publication_by_oid(oid)?.name),
            ObjectId::PublicationMember { publication, member } => {
                let publication = catalog.publication_by_oid(publication)?;
                let table =
                    publication.tables.iter().find(|it| it.oid == member).map(|it| ObjectId::Relation(it.table));
                let schema =
                    publication.schemas.iter().find(|it| it.oid == member).map(|it| ObjectId::Schema(it.schema));
                format!("publication of {} in publication {}", self.try_describe(table.or(schema)?)?, publication.name)
            }
            ObjectId::Subscription(oid) => format!("subscription {}", catalog.subscription_by_oid(oid)?.name),
        })
    }
}
