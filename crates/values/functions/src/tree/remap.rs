//! Replaces the OIDs in expressions, for objects that are restored under new OIDs.

use std::sync::Arc;

use types::Oid;
use types::stored::OidMap;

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
        if let Expr::Const { ty, .. }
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
        | Expr::Slice { ty, .. } = self
        {
            ty.remap(map);
        }
    }
}
