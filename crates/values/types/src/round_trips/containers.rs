//! Puts values into each kind of container, with a catalog of just the types that this needs.

use std::sync::Arc;

use crate::modules::range::{Edge, Ranges, Span};
use crate::{
    Attribute, Datum, Definitions, EvalContext, Oid, SqlType, TypeShape, UserType, UserTypeKind, WithDefinitions,
    user_type,
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Container {
    Array,
    Record,
    User(UserTypeKind),
}

pub(super) const CONTAINERS: [Container; 5] = [
    Container::Array,
    Container::Record,
    Container::User(UserTypeKind::Composite),
    Container::User(UserTypeKind::Range),
    Container::User(UserTypeKind::Multirange),
];

/// The position of a shape is the OID of the object that defines it.
#[derive(Clone, Default)]
pub(super) struct Types(Vec<TypeShape>);

impl Definitions for Types {
    fn user_type(&self, oid: Oid) -> Option<Arc<UserType>> {
        let shape = self.0.get(SqlType::from(oid).user_id()?.object.0 as usize)?.clone();
        Some(Arc::new(UserType { oid, name: format!("type{oid}"), shape }))
    }

    fn type_name(&self, oid: Oid) -> Option<String> {
        Some(self.user_type(oid)?.name.clone())
    }
}

impl Types {
    pub fn define(&mut self, kind: UserTypeKind, shape: TypeShape) -> SqlType {
        self.0.push(shape);
        user_type(kind, Oid(self.0.len() as u32 - 1))
    }

    /// A container of each value, so that the containers are in the order of the values. `None` if there is no such type.
    pub fn wrap(&mut self, container: Container, part: SqlType, values: &[Datum]) -> Option<(SqlType, Vec<Datum>)> {
        let attribute = |id: u32, ty| Attribute { id, name: format!("a{id}").into(), ty, value_type: ty };
        let ty = match container {
            Container::Array => part.array()?,
            Container::Record => SqlType::record_of([("a".into(), SqlType::INT4), ("b".into(), part)]),
            Container::User(kind @ UserTypeKind::Composite) => {
                self.define(kind, TypeShape::Composite(vec![attribute(1, SqlType::INT4), attribute(2, part)]))
            }
            Container::User(kind @ (UserTypeKind::Range | UserTypeKind::Multirange)) => {
                self.define(kind, TypeShape::Range { subtype: part, value_type: part })
            }
            Container::User(UserTypeKind::Enum | UserTypeKind::Domain) => return None,
        };
        let ctx = EvalContext { environment: &WithDefinitions(&*self), ..EvalContext::detached() };
        let wrap = |value: Datum| match container {
            Container::Array => Datum::array(part, vec![value]),
            _ if ty.is_row() => Datum::record(ctx.row_type(ty).unwrap(), vec![Datum::Null, value]),
            _ => {
                let lower = Edge::lower(value, ctx.bound_type(ty).unwrap(), true);
                Datum::custom(Ranges::new(ty, Span::between(lower, Edge::End)))
            }
        };
        Some((ty, values.iter().cloned().map(wrap).collect()))
    }
}
