//! The common type of CASE, UNION, VALUES, ARRAY, COALESCE, GREATEST and IN lists.

use sqlstate::{SqlError, SqlResult};
use types::casts::CastContext;
use types::{Oid, SqlType};

use super::{Resolver, UNKNOWN, is_preferred};

impl Resolver<'_> {
    /// Untyped literals take the type of the others, or text if there is none. `construct` begins the error message:
    /// "UNION types integer and text cannot be matched".
    pub fn common_type(&self, types: &[Oid], construct: &str) -> SqlResult<Oid> {
        self.select_common_type(types).map_err(|(a, b)| {
            let (a, b) = (self.definitions.describe_type(a), self.definitions.describe_type(b));
            SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("{construct} types {a} and {b} cannot be matched"))
        })
    }

    /// The error is the pair of types that do not match.
    pub(super) fn select_common_type(&self, types: &[Oid]) -> Result<Oid, (Oid, Oid)> {
        // A domain is kept only if all inputs have it.
        if let [first, rest @ ..] = types
            && *first != UNKNOWN
            && rest.iter().all(|ty| ty == first)
        {
            return Ok(*first);
        }
        let mut known = types.iter().filter(|ty| **ty != UNKNOWN).map(|ty| self.base_type(*ty));
        let first = known.next().unwrap_or(SqlType::TEXT.oid);
        known.try_fold(first, |chosen, ty| {
            let category = self.category(chosen);
            let coerces = |from, to| self.can_coerce(from, to, CastContext::Implicit);
            let is_row = |oid| SqlType::from(oid).is_row();
            match ty {
                _ if ty == chosen => Ok(chosen),
                _ if is_row(ty) && is_row(chosen) => {
                    let is_wider = ty != SqlType::RECORD.oid && coerces(chosen, ty) && !coerces(ty, chosen);
                    Ok(if chosen == SqlType::RECORD.oid || is_wider { ty } else { chosen })
                }
                _ if self.category(ty) != category => Err((chosen, ty)),
                _ if !is_preferred(category, chosen) && coerces(chosen, ty) && !coerces(ty, chosen) => Ok(ty),
                _ => Ok(chosen),
            }
        })
    }
}

/// The modifier that all types share if all are the common type, else -1.
pub fn common_typmod(types: &[SqlType], common: Oid) -> i32 {
    let Some(first) = types.first() else { return -1 };
    let same = types.iter().all(|ty| ty.oid == common && ty.typmod == first.typmod);
    if same { first.typmod } else { -1 }
}
