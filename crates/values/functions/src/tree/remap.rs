//! Replaces the OIDs in expressions, for objects that are restored under new OIDs, and their default collation.

use std::sync::Arc;

use types::stored::OidMap;
use types::{Collation, Oid, SqlType};

use super::Expr;

impl Expr {
    /// Replaces the OIDs of types, collations and routines, and those in constants such as `'t'::regclass`.
    pub fn remap(&mut self, map: OidMap<'_>) {
        self.walk_mut(&mut |node| node.remap_node(map));
    }

    fn remap_node(&mut self, map: OidMap<'_>) {
        match self {
            Expr::Const { value, ty } => value.remap(*ty, map),
            Expr::Routine { routine, .. } => Arc::make_mut(routine).oid = map(routine.oid),
            Expr::CheckDomain { domain, .. } => {
                let domain = Arc::make_mut(domain);
                domain.oid = map(domain.oid);
                domain.base.remap(map);
            }
            Expr::Call { function, .. }
            | Expr::IsDistinct { equals: function, .. }
            | Expr::NullIf { equals: function, .. }
            | Expr::InList { equals: function, .. }
            | Expr::AnyAll { operator: function, .. } => function.0 = map(Oid(function.0)).0,
            _ => {}
        }
        if let Some(ty) = self.own_type_mut() {
            ty.remap(map);
        }
    }

    /// [Resolves](SqlType::resolved) the types of all nodes.
    pub fn resolve_collations(&mut self, default: Collation) {
        if default != Collation::DEFAULT {
            self.walk_mut(&mut |node| node.own_type_mut().into_iter().for_each(|ty| *ty = ty.resolved(default)));
        }
    }

    /// `None` if the type of this node is boolean or follows from that of an operand.
    pub fn own_type_mut(&mut self) -> Option<&mut SqlType> {
        match self {
            Expr::Const { ty, .. }
            | Expr::Column { ty, .. }
            | Expr::Param { ty, .. }
            | Expr::Call { ty, .. }
            | Expr::Routine { ty, .. }
            | Expr::Cast { ty, .. }
            | Expr::Collate { ty, .. }
            | Expr::Case { ty, .. }
            | Expr::Coalesce { ty, .. }
            | Expr::NullIf { ty, .. }
            | Expr::Extreme { ty, .. }
            | Expr::Array { ty, .. }
            | Expr::Row { ty, .. }
            | Expr::Field { ty, .. }
            | Expr::Subscript { ty, .. }
            | Expr::Slice { ty, .. } => Some(ty),
            Expr::CheckDomain { .. }
            | Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::IsNull { .. }
            | Expr::IsBool { .. }
            | Expr::IsDistinct { .. }
            | Expr::Let { .. }
            | Expr::AnyAll { .. }
            | Expr::InList { .. }
            | Expr::SetElement { .. }
            | Expr::SetSlice { .. }
            | Expr::SetField { .. } => None,
        }
    }
}
