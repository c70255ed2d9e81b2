//! The one interface through which types are looked up.
//!
//! [`BuiltIn`] implements it for the types that are compiled in. The catalog implements it for a snapshot and a search
//! path, and adds the types that users created. The crate `functions` extends it to functions, operators and casts.

use std::sync::Arc;

use crate::{Attribute, DomainConstraints, Oid, RANGE_TYPES, RecordColumns, SqlType, TypeShape, UserType};

pub trait Definitions: Send + Sync {
    /// A user-defined type that is not an array. Output calls this for each enum or composite value, so it must be cheap.
    fn user_type(&self, oid: Oid) -> Option<Arc<UserType>>;

    /// The name of a user-defined or extension type that is not an array: quoted where necessary, and qualified if the
    /// search path does not find it.
    fn type_name(&self, oid: Oid) -> Option<String>;

    /// A user-defined text search configuration or dictionary.
    fn text_search(&self, _oid: Oid) -> Option<Arc<crate::text_search::Definition>> {
        None
    }

    /// Those of the database. Without a database they are the newest.
    fn text_search_rules(&self) -> crate::text_search::Rules {
        crate::text_search::Rules::NEWEST
    }

    /// Whether the test holds for the type, or for the type of any element, field or bound within it.
    fn any_part(&self, ty: SqlType, test: &dyn Fn(SqlType) -> bool) -> bool {
        let (mut pending, mut seen) = (vec![ty], std::collections::BTreeSet::new());
        while let Some(ty) = pending.pop() {
            let scalar = ty.element().unwrap_or(ty);
            if test(scalar) {
                return true;
            }
            if scalar.user_id().is_some()
                && seen.insert(scalar.oid)
                && let Some(definition) = self.user_type(scalar.oid)
            {
                match &definition.shape {
                    TypeShape::Composite(fields) => pending.extend(fields.iter().map(|field| field.ty)),
                    TypeShape::Domain(domain) => pending.push(domain.base()),
                    TypeShape::Range { value_type, .. } => pending.push(*value_type),
                    TypeShape::Enum(_) => {}
                }
            }
        }
        false
    }

    /// PostgreSQL's `format_type`: [`crate::format_type`] for all types.
    fn format_type(&self, oid: Oid, typmod: Option<i32>) -> String {
        let ty = SqlType::from(oid);
        if ty.entry().is_some_and(|entry| entry.extension.is_none()) {
            return crate::format_type(oid, typmod);
        }
        match (ty.element(), self.type_name(ty.element().unwrap_or(ty).oid)) {
            (Some(element), Some(_)) => self.format_type(element.oid, typmod) + "[]",
            (None, Some(name)) => name + &crate::typmod_out(oid, typmod.unwrap_or(-1)),
            (_, None) => crate::format_type(oid, typmod),
        }
    }

    /// The name of a type without its modifier, as error messages show it.
    fn describe_type(&self, oid: Oid) -> String {
        self.format_type(oid, None)
    }

    /// The domain that a type is, or is an array of.
    fn domain(&self, ty: SqlType) -> Option<Arc<dyn DomainConstraints>> {
        let scalar = ty.element().unwrap_or(ty);
        if !scalar.is_domain() {
            return None;
        }
        match &self.user_type(scalar.oid)?.shape {
            TypeShape::Domain(domain) => Some(domain.clone()),
            _ => None,
        }
    }

    /// The type that represents `ty` at run time: the base type of a domain, and for an array of a domain the array of
    /// its base type. Any other type represents itself.
    fn erase_domain(&self, ty: SqlType) -> SqlType {
        match self.domain(ty) {
            Some(domain) if ty.is_domain() => domain.base(),
            Some(domain) => domain.base().array().unwrap_or(ty),
            None => ty,
        }
    }

    /// The names and types of the fields of a composite type, with domains erased, or of a `record` whose columns are known.
    fn columns(&self, ty: SqlType) -> Option<RecordColumns> {
        if !ty.is_composite() {
            return ty.record_columns();
        }
        let definition = self.user_type(ty.oid)?;
        let column = |attribute: &Attribute| (attribute.name.clone(), attribute.value_type);
        Some(definition.attributes().iter().map(column).collect())
    }

    /// The subtype of a range type, with a domain erased; `None` for any other type.
    fn range_subtype(&self, range: SqlType) -> Option<SqlType> {
        self.declared_subtype(range).map(|subtype| self.erase_domain(subtype))
    }

    /// The same with its domain, which new bounds must satisfy.
    fn declared_subtype(&self, range: SqlType) -> Option<SqlType> {
        range.multirange()?;
        if let Some(entry) = RANGE_TYPES.iter().find(|entry| entry.range == range.oid) {
            return Some(entry.subtype);
        }
        match self.user_type(range.oid)?.shape {
            TypeShape::Range { subtype, .. } => Some(subtype),
            _ => None,
        }
    }
}

/// The objects that are compiled in, including those of every extension. It ignores schemas: the catalog decides where
/// an object is visible.
#[derive(Clone, Copy, Debug)]
pub struct BuiltIn;

impl Definitions for BuiltIn {
    fn user_type(&self, _: Oid) -> Option<Arc<UserType>> {
        None
    }

    fn type_name(&self, _: Oid) -> Option<String> {
        None
    }
}
