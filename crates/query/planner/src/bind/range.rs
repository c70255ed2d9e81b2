//! The constructors of user-defined range and multirange types. They have no catalog entries of their own: the built-in
//! constructors work for any subtype.

use catalog::{ObjectId, Referent};
use functions::{Expr, Function};
use sqlstate::SqlResult;
use syntax::ast;
use types::casts::CastContext;
use types::{Definitions, FunctionId, SqlType, UserTypeKind};

use super::Binder;
use super::lookup::QualifiedName;

/// `int4range(int4, int4)`, `int4range(int4, int4, text)` and `int4multirange(VARIADIC int4range[])` in `pg_proc`.
const RANGE: FunctionId = FunctionId(3840);
const RANGE_WITH_BOUNDS: FunctionId = FunctionId(3841);
const MULTIRANGE: FunctionId = FunctionId(4282);

impl Binder<'_> {
    /// Returns `None` unless `name` is such a constructor and the arguments fit it. If a function `overload` accepts them
    /// too, the constructor must match more of their types exactly.
    pub(super) fn range_constructor(
        &mut self,
        name: QualifiedName<'_>,
        args: &[Expr],
        variadic: bool,
        overload: Option<&Function>,
        at: ast::At,
    ) -> SqlResult<Option<Expr>> {
        let found = match self.expansion.stored {
            Some(_) => self.find_called_type(name, at),
            None => self.catalog().resolve_constructor(self.environment.path, name.schema, name.name),
        };
        let Some(ty) = found.map(SqlType::from) else { return Ok(None) };
        let subtype = self.definitions().declared_subtype(ty);
        let is_array = variadic && matches!(args, [only] if only.ty().element().is_some());
        let (function, wanted) = match (ty.user_id().filter(|id| !id.is_array), subtype, args.len()) {
            (Some(_), Some(subtype), 2) => (RANGE, vec![subtype; 2]),
            (Some(_), Some(subtype), 3) => (RANGE_WITH_BOUNDS, vec![subtype, subtype, SqlType::TEXT]),
            (Some(id), _, count) if id.kind == UserTypeKind::Multirange => {
                let range = types::user_type(UserTypeKind::Range, id.object);
                let wanted = if is_array { self.array_type(range, at)? } else { range };
                (MULTIRANGE, vec![wanted; count])
            }
            _ => return Ok(None),
        };
        if let Some(overload) = overload {
            let given = || args.iter().map(|arg| self.declared_type(arg).oid);
            let own = given().zip(&wanted).filter(|(given, wanted)| *given == wanted.oid).count();
            if own <= given().zip(overload.args()).filter(|(given, wanted)| given == *wanted).count() {
                return Ok(None);
            }
        }
        let mut converted = Vec::with_capacity(args.len());
        for (arg, wanted) in args.iter().zip(wanted) {
            let wanted = if self.declared_type(arg).oid == wanted.oid { self.erase_domain(wanted) } else { wanted };
            let Ok(arg) = self.try_coerce(arg.clone(), wanted, CastContext::Implicit, at)? else { return Ok(None) };
            converted.push(arg);
        }
        if let Some(id) = ty.user_id().filter(|_| function == MULTIRANGE && !is_array) {
            let array = self.array_type(types::user_type(UserTypeKind::Range, id.object), at)?;
            converted = vec![Expr::Array { elements: converted, ty: array }];
        }
        self.record(at, ObjectId::of_type(ty.oid), || Referent::Type(ty.oid));
        Ok(Some(Expr::Call { function, args: converted, ty }))
    }
}
