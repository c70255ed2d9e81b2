//! The constructors of user-defined range and multirange types. They have no catalog entries of their own: the built-in
//! constructors work for any subtype.

use std::cmp::Reverse;

use catalog::{ObjectId, Referent};
use functions::resolve::Resolver;
use functions::{Expr, Function};
use sqlstate::SqlResult;
use syntax::ast;
use types::casts::CastContext;
use types::{Definitions, FunctionId, Oid, SqlType, UserTypeKind};

use super::Binder;
use super::lookup::QualifiedName;

/// `int4range(int4, int4)`, `int4range(int4, int4, text)` and `int4multirange(VARIADIC int4range[])` in `pg_proc`.
const RANGE: FunctionId = FunctionId(3840);
const RANGE_WITH_BOUNDS: FunctionId = FunctionId(3841);
const MULTIRANGE: FunctionId = FunctionId(4282);

struct Constructor {
    ty: SqlType,
    function: FunctionId,
    /// The types of its arguments.
    wanted: Vec<SqlType>,
}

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
        let types: Vec<Oid> = match self.expansion.stored {
            Some(_) => self.find_called_type(name, at).into_iter().collect(),
            None => self.catalog().resolve_constructors(self.environment.path, name.schema, name.name),
        };
        let is_array = variadic && matches!(args, [only] if only.ty().element().is_some());
        let candidates = types.into_iter().filter_map(|ty| self.constructor_of(ty.into(), args.len(), is_array));
        // Of equally good constructors, the first hides the others.
        let best = candidates.min_by_key(|it| Reverse(self.fit_of_constructor(args, &it.wanted)));
        let Some(Constructor { ty, function, wanted }) = best else { return Ok(None) };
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

    /// The constructor of `ty` for `count` arguments. `is_array` says that the only one is a VARIADIC array.
    fn constructor_of(&self, ty: SqlType, count: usize, is_array: bool) -> Option<Constructor> {
        let id = ty.user_id().filter(|id| !id.is_array)?;
        let (function, wanted) = match (self.definitions().declared_subtype(ty), count) {
            (Some(subtype), 2) => (RANGE, vec![subtype; 2]),
            (Some(subtype), 3) => (RANGE_WITH_BOUNDS, vec![subtype, subtype, SqlType::TEXT]),
            _ if id.kind == UserTypeKind::Multirange => {
                let range = types::user_type(UserTypeKind::Range, id.object);
                let wanted = if is_array { range.array()? } else { range };
                (MULTIRANGE, vec![wanted; count])
            }
            _ => return None,
        };
        Some(Constructor { ty, function, wanted })
    }

    /// Ranks a constructor: by whether it accepts the arguments, then by its exact matches, and then by the untyped
    /// arguments that it takes as strings.
    fn fit_of_constructor(&self, args: &[Expr], wanted: &[SqlType]) -> (bool, usize, usize) {
        let (mut accepts, mut exact, mut strings) = (true, 0, 0);
        for (arg, wanted) in args.iter().zip(wanted) {
            let given = self.declared_type(arg).oid;
            accepts &= Resolver::new(&self.casts()).can_coerce(given, wanted.oid, CastContext::Implicit);
            exact += usize::from(given == wanted.oid);
            strings += usize::from(given == SqlType::UNKNOWN.oid && wanted.is_string());
        }
        (accepts, exact, strings)
    }
}
