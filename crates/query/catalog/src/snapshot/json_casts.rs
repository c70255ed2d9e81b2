//! User-defined casts to `json`, which `to_json` and its relatives apply to their arguments.
//!
//! As in PostgreSQL's `json_categorize_type`, only a cast with a function counts, and only one from a scalar type that is not
//! part of the core. The built-in functions cannot call a routine, so their arguments are converted first.
//!
//! That conversion depends on the current casts and on the current fields of row types. A default, a check or a trigger's
//! condition is therefore stored without it, and gets it each time it is loaded for evaluation.

use std::collections::BTreeSet;

use functions::sql_json::{Construct, Form};
use functions::{Expr, ExprDefinitions, FunctionEntry};
use sqlstate::SqlResult;
use types::{Definitions, FunctionId, SqlType, Volatility};

use super::CatalogDefinitions;
use crate::descriptor::CastConversion;

/// The slot of a value that is being converted. A nested conversion can reuse it, because it reads only its own value.
const SLOT: usize = 0;

/// Whether a function converts arguments of any type to JSON.
pub fn converts_to_json(function: &FunctionEntry) -> bool {
    let name = function.name.trim_start_matches("variadic_");
    let operation = name.strip_prefix("json_").or_else(|| name.strip_prefix("jsonb_"));
    matches!(name, "to_json" | "to_jsonb" | "row_to_json" | "array_to_json")
        || operation.is_some_and(|it| ["build_", "agg", "object_agg"].iter().any(|prefix| it.starts_with(prefix)))
}

impl CatalogDefinitions<'_> {
    /// The function of the cast from a scalar type.
    pub fn json_cast(&self, from: SqlType) -> Option<FunctionId> {
        if from.entry().is_some_and(|entry| entry.extension.is_none()) {
            return None;
        }
        match self.catalog.cast(self.path.database, from.oid, SqlType::JSON.oid)?.conversion {
            CastConversion::Function(function) => Some(FunctionId(function.0)),
            CastConversion::InOut | CastConversion::Binary => None,
        }
    }

    /// Whether the type, or a type within it, has such a cast.
    pub fn needs_json_cast(&self, ty: SqlType) -> bool {
        let (mut pending, mut seen) = (vec![ty], BTreeSet::new());
        while let Some(ty) = pending.pop() {
            interrupt::checkpoint();
            let scalar = ty.element().unwrap_or(ty);
            match self.columns(scalar) {
                Some(fields) if seen.insert((scalar.oid, scalar.typmod)) => {
                    pending.extend(fields.iter().map(|(_, ty)| *ty));
                }
                None if self.json_cast(scalar).is_some() => return true,
                _ => {}
            }
        }
        false
    }

    /// Converts the values that a stored expression passes to those functions. The result must not be stored.
    pub fn apply_json_casts(&self, expr: &mut Expr) {
        expr.walk_mut(&mut |node| {
            if follows_json_casts(node)
                && let Expr::Call { args, .. } = node
            {
                *args = std::mem::take(args).into_iter().map(|arg| self.with_json_cast(arg)).collect();
            }
        });
    }

    /// [`Self::apply_json_casts`] outside the binder. Nested row types can expand beyond any limit, which is then an error.
    pub fn try_apply_json_casts(&self, expr: &mut Expr) -> SqlResult<()> {
        interrupt::scope(&interrupt::never_cancelled, || {
            self.apply_json_casts(expr);
            Ok(())
        })
    }

    /// A row becomes a record with the same field names, an array keeps its shape, and NULL remains NULL.
    fn with_json_cast(&self, value: Expr) -> Expr {
        let (ty, each_element) = value.ty().element().map_or((value.ty(), false), |element| (element, true));
        if !self.needs_json_cast(ty) {
            return value;
        }
        let shared = || Box::new(Expr::Param { index: SLOT, ty });
        let converted = if let Some(columns) = self.columns(ty) {
            let field = |index: usize| Expr::Field { arg: shared(), index, ty: columns[index].1 };
            let fields: Vec<Expr> = (0..columns.len()).map(|index| self.with_json_cast(field(index))).collect();
            let names = columns.iter().map(|(name, _)| name.clone());
            let record = SqlType::record_of(names.zip(fields.iter().map(Expr::ty)));
            Expr::Row { fields, ty: record }
        } else if let Some(cast) = self.json_cast(ty).and_then(|id| self.function(id)) {
            let result = self.erase_domain(cast.result().into());
            cast.call(vec![*shared()], result)
        } else {
            return value;
        };
        let exists = Expr::null_test(*shared(), true);
        let body = Expr::Case { ty: converted.ty(), whens: vec![(exists, converted)], otherwise: None };
        Expr::Let { slot: SLOT, value: Box::new(value), body: Box::new(body), each_element }
    }
}

/// Whether a node converts its arguments with the current casts. An immutable one does not, because its results may be stored.
fn follows_json_casts(node: &Expr) -> bool {
    let Expr::Call { function, .. } = node else { return false };
    let converts = match Form::of(node) {
        Some((form, _)) => matches!(form.construct, Construct::Object | Construct::Array | Construct::Scalar),
        None => functions::by_id(*function).is_some_and(converts_to_json),
    };
    converts && node.own_volatility() != Volatility::Immutable
}
