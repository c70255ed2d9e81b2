//! Whether and how one type converts to another.

use types::casts::CastContext;
use types::{CastMethod, FunctionId, Oid, SqlType};

use super::{Resolver, UNKNOWN, is_polymorphic};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coercion {
    /// An [`Expr::Cast`](crate::Expr::Cast).
    Cast(CastMethod),
    /// A call of the function that CREATE CAST named.
    Call(FunctionId),
}

impl Resolver<'_> {
    /// PostgreSQL's `find_coercion_pathway`; `None` if the context allows no conversion. Domains count as their base
    /// types, and the caller adds their checks.
    ///
    /// A row of `pg_cast` decides if there is one. Otherwise arrays convert element by element, and any type converts
    /// through its text form to a string type on assignment, or from one explicitly.
    pub fn coercion(&self, from: Oid, to: Oid, context: CastContext) -> Option<Coercion> {
        let (from, to) = (SqlType::from(self.base_type(from)), SqlType::from(self.base_type(to)));
        if from == to || from.is_composite() && to == SqlType::RECORD {
            return Some(Coercion::Cast(CastMethod::Relabel));
        }
        if let Some(entry) = self.definitions.cast(from.oid, to.oid) {
            let is_built_in = types::casts::find(from.oid, to.oid).is_some_and(|built_in| built_in.oid == entry.oid);
            let coercion = entry.function.filter(|_| !is_built_in).map_or(Coercion::Cast(entry.method), Coercion::Call);
            return (context >= entry.context).then_some(coercion);
        }
        // int2vector and oidvector have one dimension and no NULLs, so no array converts to them.
        let to_vector = to.entry().is_some_and(|entry| entry.is_vector());
        if let (Some(from), Some(to), false) = (from.element(), to.element(), to_vector) {
            return match self.coercion(from.oid, to.oid, context)? {
                Coercion::Cast(CastMethod::Relabel) => Some(Coercion::Cast(CastMethod::Relabel)),
                // The elements are converted without the catalog, which has the function.
                Coercion::Call(_) => None,
                Coercion::Cast(_) => Some(Coercion::Cast(CastMethod::Array)),
            };
        }
        let through_text = from == SqlType::RECORD && to.is_composite()
            || context >= CastContext::Assignment && to.is_string()
            || context >= CastContext::Explicit && from.is_string();
        through_text.then_some(Coercion::Cast(CastMethod::InOut))
    }

    /// Whether a value of type `from` is accepted where `to` is declared. `to` can be a pseudo-type.
    pub fn can_coerce(&self, from: Oid, to: Oid, context: CastContext) -> bool {
        self.can_coerce_all(&[from], &[to], context)
    }

    /// The same for the arguments of a call, whose polymorphic types must agree with each other.
    pub(super) fn can_coerce_all(&self, from: &[Oid], to: &[Oid], context: CastContext) -> bool {
        let each = from.iter().zip(to).all(|(&from, &to)| {
            from == to
                || from == UNKNOWN
                || to == SqlType::ANY.oid
                || is_polymorphic(to)
                || self.coercion(from, to, context).is_some()
        });
        each && (!to.iter().copied().any(is_polymorphic) || self.bind_polymorphic(from, to).is_some())
    }

    /// Whether `typename(x)` means a cast. PostgreSQL tries that when no overload matches exactly.
    pub fn is_function_style_cast(&self, arg: Oid, to: Oid) -> bool {
        let (from, target) = (SqlType::from(arg), SqlType::from(to));
        !target.is_composite()
            && (arg == UNKNOWN
                || match self.coercion(arg, to, CastContext::Explicit) {
                    Some(Coercion::Cast(CastMethod::Relabel)) => true,
                    Some(Coercion::Cast(CastMethod::InOut)) => !(from.is_row() && target.is_string()),
                    _ => false,
                })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_limit_casts() {
        use CastContext::*;
        let way = |from: SqlType, to: SqlType, context| match Resolver::new(&types::BuiltIn)
            .coercion(from.oid, to.oid, context)
        {
            Some(Coercion::Cast(method)) => Some(method),
            _ => None,
        };
        assert_eq!(way(SqlType::INT4, SqlType::INT8, Implicit), Some(CastMethod::Function));
        assert_eq!(way(SqlType::INT8, SqlType::INT4, Implicit), None);
        assert_eq!(way(SqlType::INT8, SqlType::INT4, Assignment), Some(CastMethod::Function));
        assert_eq!(way(SqlType::INT4, SqlType::BOOL, Assignment), None);
        assert_eq!(way(SqlType::INT4, SqlType::BOOL, Explicit), Some(CastMethod::Function));
        assert_eq!(way(SqlType::VARCHAR, SqlType::TEXT, Implicit), Some(CastMethod::Relabel));
        assert_eq!(way(SqlType::INT4, SqlType::TEXT, Implicit), None);
        assert_eq!(way(SqlType::INT4, SqlType::TEXT, Assignment), Some(CastMethod::InOut));
        assert_eq!(way(SqlType::TEXT, SqlType::INT4, Assignment), None);
        assert_eq!(way(SqlType::TEXT, SqlType::INT4, Explicit), Some(CastMethod::InOut));
        assert_eq!(way(SqlType::INT4_ARRAY, SqlType::INT8_ARRAY, Implicit), Some(CastMethod::Array));
        assert_eq!(way(SqlType::VARCHAR_ARRAY, SqlType::TEXT_ARRAY, Implicit), Some(CastMethod::Relabel));
        assert_eq!(way(SqlType::BOOL, SqlType::DATE, Explicit), None);
    }
}
