//! Types, functions, operators and casts as name resolution sees them: the built-in ones and those in the catalog.

use std::collections::BTreeSet;
use std::sync::Arc;

use functions::{Domain, DomainCheck, Expr, ExprDefinitions, Function, FunctionKind, Operator, UserFunction};
use types::casts::{CastContext, CastEntry};
use types::{
    Attribute, BuiltIn, CastMethod, Collation, Definitions, FunctionId, NAME_BYTES_MAX, Oid, SqlType, TypeShape,
    UserType, UserTypeId, UserTypeKind, operators,
};

use super::{Catalog, SearchPath};
use crate::builtin::{self, PG_CATALOG};
use crate::descriptor::*;
use crate::quote::quote_ident;

/// A catalog under a search path.
#[derive(Clone, Copy)]
pub struct CatalogDefinitions<'a> {
    pub catalog: &'a Catalog,
    pub path: &'a SearchPath,
}

impl Catalog {
    pub fn definitions<'a>(&'a self, path: &'a SearchPath) -> CatalogDefinitions<'a> {
        CatalogDefinitions { catalog: self, path }
    }

    /// The type of the bounds of a range type, with their collation and without domains.
    pub fn bound_type(&self, range: &RangeDefinition) -> SqlType {
        let erase = |ty: SqlType| (self.base_type(ty), self.domain_chain(ty.oid).find_map(|(_, it)| it.collation));
        let (mut ty, mut collation) = erase(range.subtype.into());
        if let Some((element, of_element)) = ty.element().filter(|element| element.is_domain()).map(erase) {
            (ty, collation) = (element.array().unwrap_or(ty), collation.or(of_element));
        }
        ty.with_collation(range.collation.or(collation).map_or(Collation::DEFAULT, Collation::from_oid))
    }

    /// The schema of a built-in object: `pg_catalog`, or that of its extension. `None` if the extension is not created.
    pub fn builtin_schema(&self, database: Oid, extension: Option<&str>) -> Option<Oid> {
        extension.map_or(Some(PG_CATALOG), |name| Some(self.extension(database, name)?.schema))
    }

    /// A built-in or user type by its name. `schema` is the qualifier as written, and `_name` is the array of `name`.
    pub fn resolve_type(&self, path: &SearchPath, schema: Option<&str>, name: &str) -> Option<Oid> {
        self.searched(path, schema).into_iter().find_map(|schema| self.type_on(path, schema, name))
    }

    /// Like [`Catalog::any_type_in`]. The row type of a system relation is that of the path's server version.
    fn type_on(&self, path: &SearchPath, schema: Oid, name: &str) -> Option<Oid> {
        let found = self.any_type_in(path.database, schema, name)?;
        let id = UserTypeId::of(found).filter(|id| id.kind == UserTypeKind::Composite);
        let Some((id, table)) = id.and_then(|id| Some((id, builtin::relation(id.object)?))) else { return Some(found) };
        let object = builtin::layout_in(path.version, table).oid;
        builtin::exists_in(path.version, table.oid).then(|| UserTypeId { object, ..id }.oid())
    }

    /// The type that the name in a function call means, for a cast. As for functions, the temporary schema is searched only if
    /// it is named.
    pub fn resolve_called_type(&self, path: &SearchPath, schema: Option<&str>, name: &str) -> Option<Oid> {
        match schema {
            Some(_) => self.resolve_type(path, schema, name),
            None => path.permanent().find_map(|schema| self.type_on(path, schema, name)),
        }
    }

    /// The user's range and multirange types that functions of this name construct, in the order of the search path. The
    /// current name of a type serves too, and comes first in its schema, because definitions are printed with it.
    pub fn resolve_constructors(&self, path: &SearchPath, schema: Option<&str>, name: &str) -> Vec<Oid> {
        let is_range =
            |ty: &Oid| matches!(SqlType::from(*ty).user_kind(), Some(UserTypeKind::Range | UserTypeKind::Multirange));
        let schemas = if schema.is_some() { self.searched(path, schema) } else { path.permanent().collect() };
        let mut found = Vec::new();
        for schema in schemas {
            let mut kept = self.named(NameClass::RangeConstructor, schema, name).to_vec();
            kept.sort_unstable();
            found.extend(self.type_in(schema, name).filter(is_range));
            found.extend(kept.into_iter().rev());
        }
        found
    }

    /// A built-in or user type by its name in one schema.
    pub fn any_type_in(&self, database: Oid, schema: Oid, name: &str) -> Option<Oid> {
        let built_in =
            types::by_name(name).filter(|entry| self.builtin_schema(database, entry.extension) == Some(schema));
        let element = || self.type_in(schema, name.strip_prefix('_')?).filter(|ty| !self.is_shell(*ty));
        let array = || Some(SqlType::from(element()?).array()?.oid);
        built_in.map(|entry| entry.oid).or_else(|| self.type_in(schema, name)).or_else(array)
    }

    pub fn is_shell(&self, ty: Oid) -> bool {
        SqlType::from(ty).is_enum() && self.user_type(ty).is_some_and(|found| found.kind == TypeDefinition::Shell)
    }

    /// The schema and `pg_type.typname` of any type.
    pub fn type_identity(&self, database: Oid, oid: Oid) -> Option<(Oid, String)> {
        let Some(id) = UserTypeId::of(oid) else {
            let entry = types::by_oid(oid)?;
            return Some((self.builtin_schema(database, entry.extension)?, entry.name.to_owned()));
        };
        let (schema, name) = match id.kind {
            UserTypeKind::Composite => {
                let table = self.table(id.object).filter(|table| table.row_type().is_some())?;
                (table.schema, table.name.as_str())
            }
            kind => {
                let ty = self.user_type(ObjectId::of_type(oid)?.oid())?;
                match kind {
                    UserTypeKind::Multirange => (ty.multirange_schema(), ty.multirange()?.1),
                    _ => (ty.schema, ty.name.as_str()),
                }
            }
        };
        Some((schema, if id.is_array { array_name(name) } else { name.to_owned() }))
    }
}

/// `_name`, cut to the length of an identifier.
fn array_name(element: &str) -> String {
    format!("_{}", &element[..element.floor_char_boundary(NAME_BYTES_MAX - 1)])
}

impl CatalogDefinitions<'_> {
    /// The schemas to search for a function or operator.
    fn schemas(&self, schema: Option<&str>) -> Vec<Oid> {
        if schema.is_some() { self.catalog.searched(self.path, schema) } else { self.path.permanent().collect() }
    }

    fn is_in(&self, schema: Oid, extension: Option<&str>) -> bool {
        self.catalog.builtin_schema(self.path.database, extension) == Some(schema)
    }

    /// A domain merged with those that it is based on. It is not cached, because it depends on other descriptors.
    fn merged_domain(&self, ty: &TypeDescriptor) -> Domain {
        let chain: Vec<&DomainDefinition> = self.catalog.domain_chain(ty.oid).map(|(_, domain)| domain).collect();
        let mut checks = Vec::new();
        // PostgreSQL checks the innermost domain first, and the constraints of each by name.
        for domain in chain.iter().rev() {
            let mut own: Vec<DomainCheck> =
                domain.checks.iter().filter_map(|check| self.domain_check(ty, check)).collect();
            own.sort_by(|a, b| a.name.cmp(&b.name));
            checks.extend(own);
        }
        let base = self.catalog.base_type(ty.oid.into());
        // The base may be an array of another domain. The condition for its elements is true unless it fails.
        if let Some(domain) = self.bound_domain(base) {
            let base = domain.base.array().unwrap_or(base);
            let (name, arg) = (domain.name.clone(), Box::new(Expr::Column { index: 0, ty: base }));
            let checked = Box::new(Expr::CheckDomain { arg: arg.clone(), domain, each_element: true });
            let condition =
                Expr::Or(vec![Expr::IsNull { arg: checked, negated: true }, Expr::IsNull { arg, negated: false }]);
            checks.insert(0, DomainCheck { name, condition });
        }
        Domain {
            oid: ty.oid,
            name: self.describe_type(ty.oid),
            base: self.erase_domain(ty.oid.into()),
            not_null: chain.iter().any(|domain| domain.not_null),
            checks,
            is_known: false,
        }
    }

    fn domain_check(&self, ty: &TypeDescriptor, check: &CheckDescriptor) -> Option<DomainCheck> {
        let mut condition = check.condition.to_expr().ok()?;
        // Conditions that cast to each other's domains must not be expanded. Such a cycle includes a newer domain.
        let is_older = |object: &ObjectId| {
            !matches!(object, ObjectId::Type(_)) || object.age_order() < ObjectId::Type(ty.oid).age_order()
        };
        condition.fill_defaults(self);
        let mut objects = Vec::new();
        condition.walk(&mut |node| ObjectId::used_by(node, &mut objects));
        if objects.iter().all(is_older) || !self.leads_to(objects, ty.oid) {
            condition.refresh(self);
        } else {
            condition.restore_part_types(self);
        }
        self.apply_json_casts(&mut condition);
        self.catalog.guard_builtin_calls(self.path.database, &mut condition);
        Some(DomainCheck { name: check.name.clone(), condition })
    }

    /// True if expanding the domains and the default arguments among `pending` may come to the domain `target`.
    fn leads_to(&self, mut pending: Vec<ObjectId>, target: Oid) -> bool {
        let mut seen = BTreeSet::new();
        while let Some(object) = pending.pop() {
            match object {
                ObjectId::Type(oid) if oid == target => return true,
                _ if !seen.insert(object) => {}
                ObjectId::Type(oid) => {
                    let Some(domain) = self.catalog.user_type(oid).and_then(|ty| ty.domain()) else { continue };
                    pending.extend(ObjectId::of_type(domain.base.oid));
                    pending.extend(domain.checks.iter().flat_map(|check| check.condition.objects()));
                }
                ObjectId::Routine(oid) => {
                    let parameters = self.catalog.routine(oid).into_iter().flat_map(|routine| &routine.parameters);
                    pending.extend(parameters.flat_map(|it| &it.default).flat_map(StoredExpr::objects));
                }
                _ => {}
            }
        }
        false
    }

    fn user_function(&self, routine: &RoutineDescriptor) -> Function {
        let is_procedure = routine.kind == RoutineKind::Procedure;
        let passed: Vec<&Parameter> = routine.parameters.iter().filter(|it| is_procedure || it.is_input()).collect();
        let name_of = |parameter: &Parameter| parameter.name.clone().unwrap_or_default();
        let variadic = passed.iter().find(|parameter| parameter.mode == ArgMode::Variadic);
        let moving = routine.aggregate().and_then(|aggregate| aggregate.moving.as_ref());
        Function::User(Arc::new(UserFunction {
            oid: routine.oid,
            schema: routine.schema,
            name: routine.name.clone(),
            kind: routine.function_kind(),
            returns_set: routine.returns_set,
            volatility: routine.volatility,
            strict: routine.strict,
            args: passed.iter().map(|parameter| parameter.ty).collect(),
            arg_names: passed.iter().map(|parameter| name_of(parameter)).collect(),
            defaults: passed.iter().filter_map(|parameter| parameter.default.as_ref()?.to_expr().ok()).collect(),
            variadic: variadic.map(|parameter| parameter.variadic_element()),
            outputs: routine.outputs().map(|parameter| (name_of(parameter), parameter.ty)).collect(),
            result: routine.result,
            aggregate: routine.aggregate().map(|aggregate| functions::AggregateDefinition {
                transition: FunctionId(aggregate.transition.0),
                inverse: None,
                finish: aggregate.finish.map(|finish| FunctionId(finish.0)),
                state: aggregate.state_type,
                initial: aggregate.initial.clone(),
            }),
            moving_aggregate: moving.map(|moving| functions::AggregateDefinition {
                transition: FunctionId(moving.transition.0),
                inverse: Some(FunctionId(moving.inverse.0)),
                finish: moving.finish.map(|finish| FunctionId(finish.0)),
                state: moving.state_type,
                initial: moving.initial.clone(),
            }),
        }))
    }
}

impl RoutineDescriptor {
    pub fn function_kind(&self) -> FunctionKind {
        match self.kind {
            RoutineKind::Function => FunctionKind::Function,
            RoutineKind::Procedure => FunctionKind::Procedure,
            RoutineKind::Aggregate(_) => FunctionKind::Aggregate,
        }
    }
}

impl Parameter {
    /// The type of the single arguments of a VARIADIC parameter (`pg_proc.provariadic`).
    pub fn variadic_element(&self) -> Oid {
        match SqlType::from(self.ty) {
            SqlType::ANYARRAY => SqlType::ANYELEMENT.oid,
            SqlType::ANYCOMPATIBLEARRAY => SqlType::ANYCOMPATIBLE.oid,
            other => other.element().unwrap_or(other).oid,
        }
    }
}

fn composite(oid: Oid, table: &TableDescriptor) -> Arc<UserType> {
    let attribute = |column: &ColumnDescriptor| Attribute {
        id: column.id.0,
        name: column.name.as_str().into(),
        ty: column.declared_type(),
        value_type: column.ty,
    };
    let shape = TypeShape::Composite(table.visible_columns().map(attribute).collect());
    Arc::new(UserType { oid, name: table.name.clone(), shape })
}

impl Definitions for CatalogDefinitions<'_> {
    fn text_search_rules(&self) -> types::text_search::Rules {
        let database = self.catalog.unrecorded_database(self.path.database);
        database.map_or(types::text_search::Rules::FIRST, crate::DatabaseDescriptor::text_search_rules)
    }

    fn user_type(&self, oid: Oid) -> Option<Arc<UserType>> {
        let id = UserTypeId::of(oid).filter(|id| !id.is_array)?;
        let Some(object) = ObjectId::of_type(oid) else {
            return builtin::relation(id.object).map(|table| composite(oid, table));
        };
        let entry = self.catalog.entry(object.descriptor())?;
        let ty = match &entry.descriptor {
            Descriptor::Relation(table) => {
                return Some(entry.defined_type.get_or_init(|| composite(oid, table)).clone());
            }
            Descriptor::Type(ty) => ty,
            _ => return None,
        };
        let make = |name: &str, shape| Arc::new(UserType { oid, name: name.to_owned(), shape });
        Some(match &ty.kind {
            TypeDefinition::Enum(labels) => {
                let label = |label: &EnumLabel| types::EnumLabel { label: label.name.clone(), key: label.key.to_vec() };
                entry
                    .defined_type
                    .get_or_init(|| make(&ty.name, TypeShape::Enum(labels.iter().map(label).collect())))
                    .clone()
            }
            TypeDefinition::Shell => make(&ty.name, TypeShape::Enum(Default::default())),
            TypeDefinition::Domain(_) => make(&ty.name, TypeShape::Domain(Arc::new(self.merged_domain(ty)))),
            TypeDefinition::Range(range) => {
                let name = if oid == ty.oid { &ty.name } else { &range.multirange_name };
                make(
                    name,
                    TypeShape::Range { subtype: range.subtype.into(), value_type: self.catalog.bound_type(range) },
                )
            }
        })
    }

    /// Does not build the domain, because expanding the default arguments in its checks can take any amount of memory.
    fn erase_domain(&self, ty: SqlType) -> SqlType {
        let scalar = ty.element().unwrap_or(ty);
        if !scalar.is_domain() || self.catalog.domain_chain(scalar.oid).next().is_none() {
            return ty;
        }
        // The base may be an array of another domain.
        let mut base = self.erase_domain(self.catalog.base_type(scalar));
        if let Some(collation) = self.catalog.domain_chain(scalar.oid).find_map(|(_, domain)| domain.collation) {
            base = base.with_collation(Collation::from_oid(collation));
        }
        if ty.is_domain() { base } else { base.array().unwrap_or(ty) }
    }

    fn text_search(&self, oid: Oid) -> Option<Arc<types::text_search::Definition>> {
        Some(self.catalog.text_search(self.path.database, oid)?.definition.clone())
    }

    fn type_name(&self, oid: Oid) -> Option<String> {
        let (schema, name) = self.catalog.type_identity(self.path.database, oid)?;
        if self.catalog.resolve_type(self.path, None, &name) == Some(oid) {
            return Some(quote_ident(&name));
        }
        Some(self.catalog.qualified_name(schema, &name))
    }
}

impl ExprDefinitions for CatalogDefinitions<'_> {
    fn functions(&self, schema: Option<&str>, name: &str) -> Vec<Function> {
        let built_in = functions::by_name(name);
        let mut found = Vec::new();
        for schema in self.schemas(schema) {
            found.extend(built_in.iter().filter(|entry| self.is_in(schema, entry.extension)).map(Function::BuiltIn));
            if schema != PG_CATALOG {
                let mut routines = self.catalog.routines_in(schema, name);
                routines.retain(|routine| self.catalog.is_found_by_old_name(self.path, routine.oid));
                found.extend(routines.into_iter().map(|routine| self.user_function(routine)));
            }
        }
        // A program for PostgreSQL 15 may define what later versions have built in. Its calls keep their meaning.
        if found.iter().any(|function| matches!(function, Function::User(_))) {
            found.retain(|function| !types::procs::is_addition(function.id()));
        }
        found
    }

    fn function(&self, id: FunctionId) -> Option<Function> {
        BuiltIn.function(id).or_else(|| Some(self.user_function(self.catalog.routine(Oid(id.0))?)))
    }

    fn operators(&self, schema: Option<&str>, name: &str) -> Vec<Operator> {
        let user = |operator: &Arc<OperatorDescriptor>| {
            let OperatorDescriptor { oid, left, right, result, function, .. } = **operator;
            Operator { oid, left, right, result, function: FunctionId(function.0) }
        };
        let built_in = operators::by_name(name);
        let mut found = Vec::new();
        for schema in self.schemas(schema) {
            found.extend(built_in.iter().filter(|entry| self.is_in(schema, entry.extension)).map(Operator::from));
            if schema != PG_CATALOG {
                found.extend(self.catalog.operators_in(schema, name).into_iter().map(user));
            }
        }
        found
    }

    fn cast(&self, from: Oid, to: Oid) -> Option<CastEntry> {
        // The binder converts the row of a table to that of an ancestor field by field.
        let to_ancestor = || {
            self.catalog.descendant_and_ancestor(from, to)?;
            let (context, method) = (CastContext::Implicit, CastMethod::InOut);
            Some(CastEntry { oid: Oid(0), from, to, function: None, context, method })
        };
        let built_in = BuiltIn.cast(from, to);
        let of_user = || Some(self.catalog.cast(self.path.database, from, to)?.entry());
        built_in.filter(|cast| !cast.is_addition()).or_else(of_user).or(built_in).or_else(to_ancestor)
    }

    fn bound_domain(&self, ty: SqlType) -> Option<Arc<Domain>> {
        let scalar = Some(ty.element().unwrap_or(ty)).filter(|scalar| scalar.is_domain())?;
        match &self.catalog.entry(ObjectId::of_type(scalar.oid)?.descriptor())?.descriptor {
            Descriptor::Type(ty) if ty.domain().is_some() => Some(Arc::new(self.merged_domain(ty))),
            _ => None,
        }
    }
}

impl CastDescriptor {
    /// The cast in the form that the built-in ones have.
    pub fn entry(&self) -> CastEntry {
        let (method, function) = match self.conversion {
            CastConversion::Function(function) => (CastMethod::Function, Some(FunctionId(function.0))),
            CastConversion::InOut => (CastMethod::InOut, None),
            CastConversion::Binary => (CastMethod::Relabel, None),
        };
        CastEntry { oid: self.oid, from: self.from, to: self.to, function, context: self.context, method }
    }
}
